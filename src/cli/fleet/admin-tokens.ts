// Chooses the admin token of a machine. A new token is always safe. An existing one is reused only if it is known to be safe.
import { randomBytes } from 'node:crypto';
import { existsSync } from 'node:fs';
import { rm } from 'node:fs/promises';
import { join } from 'node:path';
import { adminTokenIn } from '../../kms/config/admin-config.js';
import type { PolicyDocument } from '../policy/document.js';
import { loadPolicy } from '../policy/edit.js';
import type { FleetFile, ReplicaEntry } from './fleet-file.js';
import { type Machine, measurementsOf, readMachines, tokenGenerationOf } from './machines.js';
import { askMainPort } from './main-port.js';
import { firstSafeEpoch } from './past-leaks.js';
import { keep, refused, type Run } from './run.js';
import { type TokenFile, tokenFiles, tokenHashOf, tokenPath } from './token-files.js';

export interface AdminToken {
  readonly text: string;
  /** The token is sent only to a KMS that serves this root epoch or a later one. */
  readonly firstEpoch: number;
}

export interface ChosenToken extends TokenFile {
  /** False if the token existed before. */
  readonly isNew: boolean;
}

export const RECOVER =
  'If that token is lost, the holders can bring it back from a backup: see `dstack fleet recover --help`';

/**
 * Returns the token for a new machine: the newest one if that may be reused, and otherwise a new one.
 * @param epochAfterLeak the root epoch that the steps after a leak are making; otherwise 0
 * @param given the hashes of the tokens that this command has given to other machines
 */
export async function tokenForMachine(
  { fleet, without }: Pick<Run, 'fleet' | 'without'>,
  entry: ReplicaEntry,
  epochAfterLeak: number,
  given: ReadonlySet<string> = new Set(),
): Promise<ChosenToken> {
  const followsLeak = epochAfterLeak > 0;
  if (!followsLeak) demandAllTokenFiles(fleet);
  const safeEpoch = Math.max(epochAfterLeak, firstSafeEpoch(fleet.directory));
  const newest = newestSafeToken(fleet, safeEpoch);
  if (newest === undefined) return { ...(await makeToken(fleet, safeEpoch, true)), isNew: true };
  const isInUse = async (machine: Machine): Promise<boolean> => {
    if (followsLeak || given.has(machine.tokenHash ?? '')) return true;
    return !without.includes(machine.name) && (await isAlive(fleet, machine));
  };
  if (await mayReuse(fleet, newest, entry, isInUse)) return { ...newest, isNew: false };
  return { ...(await makeToken(fleet, newest.firstEpoch, false)), isNew: true };
}

/** If a token file is missing, the newest one that is left may have leaked. @throws CommandError REFUSED */
function demandAllTokenFiles(fleet: FleetFile): void {
  for (const machine of readMachines(fleet)) if (!machine.isAdopted) tokenOf(fleet, machine);
}

/** The newest token, unless that was made for a root before `safeEpoch`. */
function newestSafeToken({ directory }: FleetFile, safeEpoch: number): TokenFile | undefined {
  // Somebody may have named a file like the token of a leak that has not happened. That token would never be sent.
  const usable = tokenFiles(directory).filter(({ firstEpoch, count }) => count > 1 || firstEpoch <= safeEpoch);
  const newest = usable.at(-1);
  return newest !== undefined && newest.firstEpoch >= safeEpoch ? newest : undefined;
}

/**
 * A token is reused only while a machine of the same `token_generation` has it, is allowed by the policy, and is in use.
 * Otherwise this folder may be an old copy, whose token the operator has given up since.
 */
async function mayReuse(
  fleet: FleetFile,
  { hash }: TokenFile,
  { shape }: ReplicaEntry,
  isInUse: (machine: Machine) => Promise<boolean>,
): Promise<boolean> {
  const generation = shape.token_generation ?? 1;
  const hasToken = ({ tokenHash }: Machine): boolean => tokenHash === hash;
  const users = readMachines(fleet).filter(hasToken);
  const retiredUsers = readMachines(fleet, 'retired').filter(hasToken);
  const wasNeverUsed = users.length === 0 && retiredUsers.length === 0;
  if (wasNeverUsed) return generation === 1;
  const policies = await Promise.all(fleet.policyFiles.map(loadPolicy));
  for (const machine of users)
    if (tokenGenerationOf(machine) === generation && !wasRevoked(machine, policies) && (await isInUse(machine)))
      return true;
  return false;
}

/** True if the commands have added the machine to the policy, and a policy no longer has any of its measurements. */
function wasRevoked(machine: Machine, policies: readonly PolicyDocument[]): boolean {
  const allows = (policy: PolicyDocument): boolean =>
    measurementsOf(machine).some((one) => policy.lists(['kms', 'mrAggregated'], one));
  return existsSync(join(machine.folder, 'listed')) && !policies.every(allows);
}

/**
 * Asks whether the machine is ready, which a retired one is not. Before the fleet's first backup every machine counts as
 * alive, since the first one is not ready during the set-up.
 */
async function isAlive({ directory }: FleetFile, { url }: Machine): Promise<boolean> {
  if (!existsSync(join(directory, 'backups'))) return true;
  const answer = await askMainPort(url, '/ready').catch(() => null);
  return answer?.status === 200;
}

/**
 * Makes a new token when a later root is adopted. This folder does not know whether that root follows a leak, so its
 * earlier tokens must not be given to new machines.
 */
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
  const path = tokenPath(directory, firstEpoch, count);
  const text = randomBytes(32).toString('hex');
  await keep(join(directory, 'secrets', '.gitignore'), '*\n');
  await keep(path, `${text}\n`, 0o600);
  return { path, text, hash: tokenHashOf(text), firstEpoch, count };
}

export async function discardTokens({ directory }: FleetFile, epoch: number): Promise<void> {
  for (const { path, firstEpoch } of tokenFiles(directory)) if (firstEpoch === epoch) await rm(path);
}

/** Finds a machine's admin token. That of an adopted machine comes from the environment. @throws CommandError REFUSED */
export function tokenOf({ directory }: FleetFile, { name, tokenHash }: Machine): AdminToken {
  const given = adminTokenIn(process.env) ?? '';
  const kept = tokenFiles(directory).find(({ hash }) => hash === (tokenHash ?? tokenHashOf(given)));
  if (kept !== undefined) return kept;
  if (tokenHash !== null)
    throw refused(`${join(directory, 'secrets')} lacks the admin token of ${name}: put your copy back. ${RECOVER}`);
  if (given === '') throw refused(`set DSTACK_KMS_ADMIN_TOKEN to the admin token of ${name}. ${RECOVER}`);
  return { text: given, firstEpoch: 0 };
}
