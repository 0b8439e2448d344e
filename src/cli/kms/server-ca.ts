import { openPinnedCall } from '../../client/pinned-call.ts';
import { readRootPin } from '../../client/root-pin.ts';
import { CommandError } from '../../lib/errors/command-error.ts';
import { verifiedServerCa } from '../../lib/x509/server-ca.ts';
import type { CommandIo } from '../command-io.ts';
import type { CommandResult } from '../command-result.ts';
import { rootOf } from '../root-option.ts';
import { readNamed } from '../run-command.ts';

export interface ServerCaOptions {
  readonly kmsUrl: string;
  /** File with the CA certificate of the KMS, or its public key in hex. */
  readonly rootCa: string;
}

/** `dstack kms server-ca`: the trust anchor under which only the KMS verifies. */
export async function printServerCa({ kmsUrl, rootCa }: ServerCaOptions, io: CommandIo): Promise<CommandResult> {
  if (URL.parse(kmsUrl)?.protocol !== 'https:')
    throw new CommandError('USAGE', '--kms-url must be an https URL, such as https://kms.example.com:8000');
  const root = await rootOf(rootCa, io);
  const pin = readNamed('--root-ca', () => readRootPin(root));
  const meta = await (await openPinnedCall(kmsUrl, pin, true)).call('GetMeta');
  const serverCa = verifiedServerCa(meta.optionalString('server_ca') ?? '', pin);
  if (serverCa === null)
    throw new CommandError('REFUSED', `${kmsUrl} has no server CA of that root: upgrade the KMS to dstack-node 0.9`);
  return { text: serverCa.trimEnd().split('\n'), json: { serverCa } };
}
