// `dstack fleet recover`: the holders bring a lost workstation's folder back from a backup.
import { existsSync, readdirSync, statSync } from 'node:fs';
import { basename, join, resolve } from 'node:path';
import { hex, readHex } from '../../lib/encoding/hex.js';
import { CommandError } from '../../lib/errors/command-error.js';
import { FormatError, tryRead } from '../../lib/errors/format-error.js';
import { readWholeFileSync } from '../../lib/files/read-file.js';
import type { CommandIo } from '../command-io.js';
import type { CommandResult } from '../command-result.js';
import { readIdentities } from '../kms/backup/inputs.js';
import { keep, readKept, refused } from './run.js';
import { ADOPTED_TOKEN } from './save-workstation.js';
import {
  isShareOf,
  openWorkstation,
  readWorkstationFile,
  type SavedFile,
  shareFor,
  WORKSTATION_FILE,
  type WorkstationFile,
} from './workstation-file.js';

export interface RecoverOptions {
  readonly identity: readonly string[];
  readonly share: readonly string[];
}

interface Written {
  readonly path: string;
  readonly mode: number;
  readonly bytes: Buffer;
}

const MAX_FILE_BYTES = 16 * 1024 * 1024;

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
  if (statSync(backup, { throwIfNoEntry: false })?.isDirectory() !== true)
    throw new CommandError(
      'USAGE',
      `there is no folder ${backup}. Name the folder of one backup, such as backups/<time>-root-0`,
    );
  const file = readWorkstationFile(join(backup, WORKSTATION_FILE));
  if (file === null)
    throw new CommandError(
      'USAGE',
      `${backup} has no ${WORKSTATION_FILE}. Name the folder of one backup, such as backups/<time>-root-0. Only \`dstack fleet backup\` of dstack-node 0.6 or later writes that file`,
    );
  const own = await ownShares(file, options.identity, io);
  const sent = options.share.map((path) => sentShare(file, path));
  // A share that is given twice counts once.
  const shares = new Map([...own.values(), ...sent].map((one) => [hex(one), one]));
  if (shares.size < file.threshold) return writeSharesToPassOn(own, file.threshold - shares.size);
  const saved = await openWorkstation(file, [...shares.values()]);
  await writeAll([...saved.map(decodeSavedFile), ...copyOfBackup(backup)]);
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
  const share = tryRead(() => readHex(readKept(path).trim()));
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
  for (const [name, share] of own) {
    const path = `${name.replaceAll(/[^\w-]/g, '_')}.share`;
    await keep(path, `${hex(share)}\n`, 0o600);
    files.push(path);
  }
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

/**
 * Prepares a file from the backup for writing. A secret is readable only by its owner, and no file becomes executable
 * or writable by others.
 */
function decodeSavedFile({ path, mode, content }: SavedFile): Written {
  return { path, mode: path.startsWith('secrets/') ? 0o600 : mode & 0o644, bytes: Buffer.from(content, 'base64') };
}

/**
 * Reads the backup's own files, to be copied into backups/, since the commands compare the fleet with its newest
 * backup. It leaves out any share or key that a holder has put beside them.
 */
function copyOfBackup(backup: string): Written[] {
  return readdirSync(backup)
    .filter((name) => statSync(join(backup, name)).isFile() && !name.endsWith('.share') && !name.endsWith('.key'))
    .map((name) => ({
      path: join('backups', basename(resolve(backup)), name),
      mode: 0o644,
      bytes: readWholeFileSync(join(backup, name), MAX_FILE_BYTES),
    }));
}

/**
 * Writes the files that do not exist yet. It writes nothing if one exists with other content, since that would mix two
 * states of the folder.
 */
async function writeAll(files: readonly Written[]): Promise<void> {
  const differs = ({ path, bytes }: Written): boolean =>
    existsSync(path) && !bytes.equals(readWholeFileSync(path, MAX_FILE_BYTES));
  const [conflict] = files.filter(differs);
  if (conflict !== undefined)
    throw refused(
      `${conflict.path} exists with other content, so nothing was written. Run this command in an empty folder`,
    );
  for (const { path, bytes, mode } of files) if (!existsSync(path)) await keep(path, bytes, mode);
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
