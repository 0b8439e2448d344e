import { Onboard } from '../../../../gen/dstack/kms/v1/onboard_pb.ts';
import { printable } from '../../../lib/encoding/printable.ts';
import { writeBackup } from '../../../kms/backup/backup-file.ts';
import { encryptShare } from '../../../kms/backup/share-transport.ts';
import { type CommandIo, readInput } from '../../command-io.ts';
import type { CommandResult } from '../../command-result.ts';
import { callOnboard, kmsUrl } from '../onboard-client.ts';
import { withFields } from '../../shared/admin/prpc-messages.ts';
import { attestedRecipient, type TrustOptions } from './attested-recipient.ts';
import { intactBackup, ownShare, strippedRecord, warnOfFirstFormat } from './inputs.ts';

export interface RestoreOptions extends TrustOptions {
  readonly backup: string;
  readonly identity: string;
  /** Lower-case hex. */
  readonly expectedRoot?: string;
  readonly domain?: string;
}

/** `dstack kms restore`: the part of one holder. The exit status is 0 only once the KMS has the keys. */
export async function restoreKms(address: string, options: RestoreOptions, io: CommandIo): Promise<CommandResult> {
  const kms = kmsUrl(address);
  const backup = await intactBackup(await readInput(options.backup, io), options.backup, options.expectedRoot ?? null);
  const stripped = strippedRecord(backup, options.backup);
  if (stripped !== null) io.err(`warning: ${stripped}`);
  warnOfFirstFormat(backup, io);
  if (options.expectedRoot === undefined)
    io.err(
      `warning: without --expected-root any backup is accepted. This one is of root ${backup.roots.at(-1)?.k256Pubkey}`,
    );
  const { name, share } = await ownShare(backup, options.identity, io);
  const recipient = await attestedRecipient(kms, options, io);
  const domain = options.domain ?? kms.hostname.replace(/^\[|\]$/g, '');
  const request = { backup: writeBackup(backup), encryptedShare: await encryptShare(recipient, { share, domain }) };
  const answer = await callOnboard(kms, Onboard.method.submitShare, request);
  const { holders, otherHolders: others, restored, warnings } = withFields(answer, 'holders');
  const { threshold } = backup;
  for (const warning of warnings) io.err(`warning: ${printable(warning)}`);
  const outcome = restored
    ? ['The KMS has restored its root keys. Let it serve:', `  dstack kms finish ${kms.origin}`]
    : [
        `Nothing is restored yet: ${threshold - holders.length} more must arrive. A restart of the KMS forgets the shares.`,
        ...(others.length === 0 ? [] : [`Not counted, since they used another backup file: ${others.join(', ')}.`]),
      ];
  return {
    text: [
      `Sent the share of ${name}. The KMS has ${holders.length} of ${threshold}: ${holders.join(', ')}.`,
      ...outcome,
    ],
    json: { restored, threshold, holders, other_holders: others, ...(warnings.length > 0 && { warnings }) },
    status: restored ? 0 : 1,
  };
}
