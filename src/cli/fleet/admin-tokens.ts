// secrets/admin-<n>.token is sent only to a KMS that proves root epoch n or a later one. Each leak begins a new token.
import { createHash, randomBytes } from 'node:crypto';
import { rm } from 'node:fs/promises';
import { join } from 'node:path';
import { adminTokenIn } from '../../kms/config/admin-config.js';
import type { FleetFile } from './fleet-file.js';
import { type Machine, readMachines } from './machines.js';
import { keep, readKept, refused } from './run.js';
import { tokenEpochs } from './token-epochs.js';

export interface AdminToken {
  readonly text: string;
  readonly firstEpoch: number;
}

const folderOf = (fleet: FleetFile): string => join(fleet.directory, 'secrets');
const fileOf = (fleet: FleetFile, firstEpoch: number): string => join(folderOf(fleet), `admin-${firstEpoch}.token`);
const hashOf = (text: string): string => createHash('sha256').update(text).digest('hex');

/** Makes a token unless there is one for `firstEpoch` or later, and returns the hash of the newest. */
export async function newestTokenHash(fleet: FleetFile, firstEpoch = 0): Promise<string> {
  // With a file missing, the newest one that is left may have leaked.
  if (firstEpoch === 0) for (const machine of readMachines(fleet)) if (!machine.isAdopted) tokenOf(fleet, machine);
  const newest = tokens(fleet).at(-1);
  return hashOf(
    newest !== undefined && newest.firstEpoch >= firstEpoch ? newest.text : await makeToken(fleet, firstEpoch),
  );
}

/** The hash of a token for a machine that will hold the leaked roots up to `epoch`, and no later one. */
export async function leakedTokenHash(fleet: FleetFile, epoch: number): Promise<string> {
  return hashOf(tokens(fleet).findLast(({ firstEpoch }) => firstEpoch <= epoch)?.text ?? (await makeToken(fleet, 0)));
}

async function makeToken(fleet: FleetFile, firstEpoch: number): Promise<string> {
  const text = randomBytes(32).toString('hex');
  await keep(join(folderOf(fleet), '.gitignore'), '*\n');
  await keep(fileOf(fleet, firstEpoch), `${text}\n`, 0o600);
  return text;
}

export function discardToken(fleet: FleetFile, firstEpoch: number): Promise<void> {
  return rm(fileOf(fleet, firstEpoch), { force: true });
}

/** @throws CommandError REFUSED */
export function tokenOf(fleet: FleetFile, { name, tokenHash }: Machine): AdminToken {
  const given = adminTokenIn(process.env) ?? '';
  const kept = tokens(fleet).find(({ text }) => hashOf(text) === (tokenHash ?? hashOf(given)));
  if (kept !== undefined) return kept;
  if (tokenHash !== null) throw refused(`${folderOf(fleet)} lacks the admin token of ${name}: put your copy back`);
  if (given === '') throw refused(`set DSTACK_KMS_ADMIN_TOKEN to the admin token of ${name}`);
  return { text: given, firstEpoch: 0 };
}

function tokens(fleet: FleetFile): readonly AdminToken[] {
  return tokenEpochs(fleet.directory).map((firstEpoch) => ({
    text: readKept(fileOf(fleet, firstEpoch)).trim(),
    firstEpoch,
  }));
}
