// `dstack fleet recover`: the holders bring a lost workstation's folder back from a backup.
import { hex, readHex } from '../../../lib/encoding/hex.ts';
import { CommandError } from '../../../lib/errors/command-error.ts';
import { FormatError, tryRead } from '../../../lib/errors/format-error.ts';
import type { CommandIo } from '../../command-io.ts';
import type { CommandResult } from '../../command-result.ts';
import { readIdentities } from '../../kms/backup/inputs.ts';
import { readNamedFile } from '../../shared/fleet-folder/named-files.ts';
import { ADOPTED_TOKEN, WORKSTATION_FILE } from '../../shared/fleet-folder/paths.ts';
import { isFolder, readWorkstationFile, restoreWorkstation, saveShare } from '../folder/workstation.ts';
import { refused } from '../run.ts';
import { isShareOf, openWorkstation, type SavedFile, shareFor, type WorkstationFile } from './workstation-file.ts';

export interface RecoverOptions {
  readonly identity: readonly string[];
  readonly share: readonly string[];
}

/**
 * Collects the holders' shares of a backup. With enough of them, it decrypts the workstation's files into the current
 * folder. With too few, it writes the caller's own shares to files, to be passed on.
 */
export async function recover(backup: string, options: RecoverOptions, io: CommandIo): Promise<CommandResult> {
  if (options.identity.length + options.share.length === 0)
    throw new CommandError(
      'USAGE',
      'nothing was given that opens the backup. If you are a holder, give --identity <the file with your secret key>. Give --share <file> for each share that another holder has sent',
    );
  if (!isFolder(backup))
    throw new CommandError(
      'USAGE',
      `there is no folder ${backup}. Name the folder of one backup, such as backups/<time>-root-0`,
    );
  const file = readWorkstationFile(backup);
  if (file === null)
    throw new CommandError(
      'USAGE',
      `${backup} has no ${WORKSTATION_FILE}. Name the folder of one backup, such as backups/<time>-root-0. Only \`dstack fleet backup\` writes that file`,
    );
  const own = await ownShares(file, options.identity, io);
  const sent = options.share.map((path) => sentShare(file, path));
  // A share that is given twice counts once.
  const shares = new Map([...own.values(), ...sent].map((one) => [hex(one), one]));
  if (shares.size < file.threshold) return writeSharesToPassOn(own, file.threshold - shares.size);
  const saved = await openWorkstation(file, [...shares.values()]);
  await restoreWorkstation(saved, backup);
  return { text: nextSteps(saved), json: { done: true, files: saved.map(({ path }) => path) } };
}

/** Opens the shares for which the given identity files have the keys. Returns them by the holder's name. */
async function ownShares(
  file: WorkstationFile,
  identities: readonly string[],
  io: CommandIo,
): Promise<Map<string, Uint8Array>> {
  const shares = new Map<string, Uint8Array>();
  for (const path of identities) {
    const found = await Promise.all((await readIdentities(path, io)).map((key) => shareFor(file, key)));
    const names = file.holders.map(({ name }) => name).join(', ');
    if (found.every((one) => one === null))
      throw refused(`the backup has no share for ${path}: its holders are ${names}`);
    for (const one of found) if (one !== null) shares.set(one.name, one.share);
  }
  return shares;
}

/**
 * Reads a share that a holder has sent as a file.
 * @throws CommandError REFUSED unless it belongs to this backup
 */
function sentShare(file: WorkstationFile, path: string): Uint8Array {
  const share = tryRead(() => readHex(readNamedFile(path).trim()));
  if (!(share instanceof FormatError) && isShareOf(file, share)) return share;
  throw refused(`${path} is no share of this backup. All holders must use their copies of the same backup`);
}

/**
 * Writes each of the holder's own shares to a file, to be passed on to the operator. It is used when there are too few
 * shares to open the backup.
 * @param missing the number of shares that are still needed
 */
async function writeSharesToPassOn(own: ReadonlyMap<string, Uint8Array>, missing: number): Promise<CommandResult> {
  const files: string[] = [];
  for (const [name, share] of own) files.push(await saveShare(name, hex(share)));
  const text = [
    ...files.map((path) => `Wrote ${path}. Give it to the operator in private, and then delete it.`),
    `The operator needs the shares of ${missing} more of the holders, and names each file with --share. Together the shares reveal the admin token.`,
  ];
  return {
    text: ['Your turn:', ...text.map((line) => `  ${line}`)],
    json: { done: false, shares: files, missing },
    status: 4,
  };
}

function nextSteps(saved: readonly SavedFile[]): string[] {
  return [
    `This folder now has the fleet's files and admin tokens, as they were at that backup. Delete the files with the shares that holders have sent you.`,
    ...(saved.some(({ path }) => path === ADOPTED_TOKEN)
      ? [
          `Set DSTACK_KMS_ADMIN_TOKEN to the text in ${ADOPTED_TOKEN}, which is the admin token of the adopted replicas.`,
        ]
      : []),
    "If the policy is a file, fetch it from the policy service. The backup's copy lacks every later revocation.",
    'Put back the OS image and whatever else fleet.toml names outside this folder. Then run `dstack fleet status`.',
  ];
}
