import { AgentConnection } from '../../../sdk/typescript/src/agent-connection.ts';
import { CommandError } from '../../lib/errors/command-error.ts';
import type { EpochPair } from '../../guest-agent/epoch-keys.ts';

export interface KeySource extends Partial<EpochPair> {
  /** Unix socket or URL; missing for the usual socket. */
  readonly endpoint?: string;
}

export interface AgentKey {
  readonly key: Uint8Array;
  readonly signatureChain: readonly Uint8Array[];
  /** null where nothing was rotated and no epoch was named, and from upstream's agent. */
  readonly epochs: EpochPair | null;
}

/** The key of the unversioned GetKey. @throws CommandError, and the errors of the SDK */
export async function askKey(name: string, { endpoint, rootEpoch, appEpoch }: KeySource): Promise<AgentKey> {
  const agent = new AgentConnection(endpoint, {});
  const request = { path: name, purpose: '', algorithm: 'secp256k1', root_epoch: rootEpoch, app_epoch: appEpoch };
  const answer = await agent.call('/GetKey', request);
  const epochs = answer.has('root_epoch')
    ? { rootEpoch: answer.count('root_epoch'), appEpoch: answer.count('app_epoch') }
    : null;
  // Upstream's agent ignores the fields, and answers with the key of its boot.
  if (
    (rootEpoch !== undefined && rootEpoch !== epochs?.rootEpoch) ||
    (appEpoch !== undefined && appEpoch !== epochs?.appEpoch)
  )
    throw new CommandError(
      'REFUSED',
      'this guest agent gives no key of a named epoch: upgrade it, or ask the KMS with `dstack get-key --agent`',
    );
  return { key: answer.bytes('key', 32), signatureChain: answer.byteStrings('signature_chain'), epochs };
}

/** The options that give a key again after a rotation. */
export function epochOptionsText({ rootEpoch, appEpoch }: EpochPair): string {
  return `--root-epoch ${rootEpoch} --app-epoch ${appEpoch}`;
}
