// Which admin token a machine gets. A new token is always safe, so an existing one is passed on only where that is known to be.
import { randomBytes } from 'node:crypto';
import { existsSync } from 'node:fs';
import { rm } from 'node:fs/promises';
import { join } from 'node:path';
import { adminTokenIn } from '../../kms/config/admin-config.js';
import { loadPolicy } from '../policy/edit.js';
import type { FleetFile, ReplicaEntry } from './fleet-file.js';
import { type Machine, measurementsOf, readMachines, tokenGenerationOf } from './machines.js';
import { askMainPort } from './main-port.js';
import { firstSafeEpoch } from './past-leaks.js';
import { keep, refused, type Run } from './run.js';
import { type TokenFile, tokenFiles, tokenHashOf, tokenPath } from './token-files.js';

export type AdminToken = Pick<TokenFile, 'text' | 'firstEpoch'>;

export const RECOVER =
  'If that is lost, the holders can bring it back from a backup: see `dstack fleet recover --help`';

/**
 * The token of a new machine, which is made unless the newest one may be passed on.
 * @param epochAfterLeak of the root that a leak's steps are making; otherwise 0
 * @param given hashes of the tokens that this command has given to other machines
 */
export async function tokenForMachine(
  { fleet, without }: Pick<Run, 'fleet' | 'without'>,
  entry: ReplicaEntry,
  epochAfterLeak: number,
  given: ReadonlySet<string> = new Set(),
): Promise<TokenFile & { readonly isNew: boolean }> {
  // With a file missing, the newest one that is left may have leaked.
  if (epochAfterLeak === 0) for (const machine of readMachines(fleet)) if (!machine.isAdopted) tokenOf(fleet, machine);
  const floor = Math.max(epochAfterLeak, firstSafeEpoch(fleet.directory));
  // A file that somebody has named like the token after a leak would never be sent.
  const known = tokenFiles(fleet.directory).filter(({ firstEpoch, count }) => count > 1 || firstEpoch <= floor);
  const newest = known.at(-1);
  const isCurrent = newest !== undefined && newest.firstEpoch >= floor;
  const isInUse = async (machine: Machine): Promise<boolean> =>
    epochAfterLeak > 0 ||
    given.has(machine.tokenHash ?? '') ||
    (!without.includes(machine.name) && (await isAlive(fleet, machine)));
  if (isCurrent && (await mayPassOn(fleet, newest, entry, isInUse))) return { ...newest, isNew: false };
  const token = await makeToken(fleet, isCurrent ? newest.firstEpoch : floor, !isCurrent);
  return { ...token, isNew: true };
}

/** An old copy of the folder has a token whose machines are retired, and that token may have been given up. */
async function mayPassOn(
  fleet: FleetFile,
  { hash }: TokenFile,
  { shape }: ReplicaEntry,
  isInUse: (machine: Machine) => Promise<boolean>,
): Promise<boolean> {
  const generation = shape.token_generation ?? 1;
  const users = (which: 'machines' | 'retired'): Machine[] =>
    readMachines(fleet, which).filter(({ tokenHash }) => tokenHash === hash);
  const present = users('machines');
  if (present.length + users('retired').length === 0) return generation === 1;
  const policies = await Promise.all(fleet.policyFiles.map(loadPolicy));
  const isAllowed = (machine: Machine): boolean =>
    !existsSync(join(machine.folder, 'listed')) ||
    policies.every((policy) => measurementsOf(machine).some((one) => policy.lists(['kms', 'mrAggregated'], one)));
  for (const machine of present)
    if (tokenGenerationOf(machine) === generation && isAllowed(machine) && (await isInUse(machine))) return true;
  return false;
}

/** A retired machine is not ready. Nor is the first one during the set-up, which ends with a backup. */
async function isAlive({ directory }: FleetFile, { url }: Machine): Promise<boolean> {
  if (!existsSync(join(directory, 'backups'))) return true;
  return (await askMainPort(url, '/ready').catch(() => null))?.status === 200;
}

/** This folder has not seen how that root came about, so the tokens from before it may have leaked. */
export async function endTokensBefore(fleet: FleetFile, adoptedEpoch: number): Promise<void> {
  const newest = tokenFiles(fleet.directory).at(-1);
  if (newest !== undefined && newest.firstEpoch < adoptedEpoch) await makeToken(fleet, adoptedEpoch, false);
}

/** The hash of a token for a machine that will hold the leaked roots up to `epoch`, and no later one. */
export async function leakedTokenHash(fleet: FleetFile, epoch: number): Promise<string> {
  const leaked = tokenFiles(fleet.directory).findLast(({ firstEpoch }) => firstEpoch <= epoch);
  return (leaked ?? (await makeToken(fleet, 0, true))).hash;
}

/** @param isFirst true for the first token of a fleet, and the first after a leak */
async function makeToken({ directory }: FleetFile, firstEpoch: number, isFirst: boolean): Promise<TokenFile> {
  const last = tokenFiles(directory).findLast((token) => token.firstEpoch === firstEpoch);
  const count = isFirst && last === undefined ? 1 : (last?.count ?? 1) + 1;
  const [path, text] = [tokenPath(directory, firstEpoch, count), randomBytes(32).toString('hex')];
  await keep(join(directory, 'secrets', '.gitignore'), '*\n');
  await keep(path, `${text}\n`, 0o600);
  return { path, text, hash: tokenHashOf(text), firstEpoch, count };
}

export async function discardTokens({ directory }: FleetFile, epoch: number): Promise<void> {
  for (const { path, firstEpoch } of tokenFiles(directory)) if (firstEpoch === epoch) await rm(path);
}

/** @throws CommandError REFUSED */
export function tokenOf({ directory }: FleetFile, { name, tokenHash }: Machine): AdminToken {
  const given = adminTokenIn(process.env) ?? '';
  const kept = tokenFiles(directory).find(({ hash }) => hash === (tokenHash ?? tokenHashOf(given)));
  if (kept !== undefined) return kept;
  if (tokenHash !== null)
    throw refused(`${join(directory, 'secrets')} lacks the admin token of ${name}: put your copy back. ${RECOVER}`);
  if (given === '') throw refused(`set DSTACK_KMS_ADMIN_TOKEN to the admin token of ${name}. ${RECOVER}`);
  return { text: given, firstEpoch: 0 };
}
