import { AgentConnection } from '../../../sdk/typescript/src/agent-connection.js';
import { CommandError } from '../../lib/errors/command-error.js';
import type { EpochPair } from '../../guest-agent/epoch-keys.js';

export interface KeySource extends Partial<EpochPair> {
  /** Unix socket or URL; missing for the usual socket. */
  readonly endpoint?: string;
}

export interface AgentKey {
  readonly key: Uint8Array;
  readonly signatureChain: readonly Uint8Array[];
  /** null where nothing was rotated and no epoch was named, and from an older agent. */
  readonly epochs: EpochPair | null;
}

/** The key of the unversioned GetKey. @throws CommandError, and the errors of the SDK */
export async function askKey(
  name: string,
  { endpoint, rootEpoch, appEpoch }: KeySource,
  say: (line: string) => void,
): Promise<AgentKey> {
  const agent = new AgentConnection(endpoint, {});
  const request = { path: name, purpose: '', algorithm: 'secp256k1', root_epoch: rootEpoch, app_epoch: appEpoch };
  const answer = await agent.call('/GetKey', request);
  const epochs = answer.has('root_epoch')
    ? { rootEpoch: answer.count('root_epoch'), appEpoch: answer.count('app_epoch') }
    : null;
  // Agents before 0.3 ignore the fields, and answer with the key of their boot.
  if (
    (rootEpoch !== undefined && rootEpoch !== epochs?.rootEpoch) ||
    (appEpoch !== undefined && appEpoch !== epochs?.appEpoch)
  )
    throw new CommandError(
      'REFUSED',
      'this guest agent gives no key of a named epoch: upgrade it, or ask the KMS with `dstack get-key --agent`',
    );
  // Released scripts get the right key from most such agents, so this is no refusal.
  if (epochs?.rootEpoch === 0 && epochs.appEpoch === 0 && !(await tellsOwnEpochs(agent, name)))
    say(
      'warning: if this guest agent booted after a rotation on an OS image before upstream dstack 0.6.4, it has given the new key for epoch 0. Upgrade it to dstack-node 0.4 or later',
    );
  return { key: answer.bytes('key', 32), signatureChain: answer.byteStrings('signature_chain'), epochs };
}

/** An agent of 0.3 takes boot keys of unknown epochs for those of 0, and then names none unless it is asked for some. */
function tellsOwnEpochs(agent: AgentConnection, path: string): Promise<boolean> {
  return agent.call('/GetKey', { path, with_epochs: true }).then(
    (answer) => answer.has('root_epoch'),
    () => false,
  );
}

/** The options that give a key again after a rotation. */
export function epochOptionsText({ rootEpoch, appEpoch }: EpochPair): string {
  return `--root-epoch ${rootEpoch} --app-epoch ${appEpoch}`;
}
