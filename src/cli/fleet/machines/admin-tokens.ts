// Chooses the admin token of a machine. A new token is always safe. An existing one is reused only if it is known to be
// safe. After the leak of a root, the thief may have every earlier token.
import { randomBytes } from 'node:crypto';
import { adminTokenIn } from '../../../kms/config/admin-config.ts';
import type { PolicyDocument } from '../../policy/document.ts';
import { loadPolicy } from '../../policy/edit.ts';
import type { FleetFile, ReplicaEntry } from '../../shared/fleet-file/fleet-file.ts';
import { hasBackupsFolder } from '../folder/backups.ts';
import { hasMark, type Machine, readMachines } from '../folder/machines.ts';
import { secretsFolder } from '../../shared/fleet-folder/paths.ts';
import { discardToken, recordsOf, saveToken, type TokenFile, tokenHashOf } from '../../shared/fleet-folder/records.ts';
import { machinesInLastBackup } from '../backup/last-backup.ts';
import { measurementsOf, tokenGenerationOf } from './machines.ts';
import { askMainPort } from '../state/main-port.ts';
import { refused, type Run } from '../run.ts';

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
  'If that admin token is lost, and `dstack fleet backup` has saved it, the holders can recover it: see `dstack fleet recover --help`';

/**
 * Returns the token for a new machine: the newest one if that may be reused, and otherwise a new one.
 * @param epochAfterLeak the root epoch that the steps after a leak are making; otherwise 0
 * @param givenHashes the hashes of the tokens that this command has given to other machines
 */
export async function tokenForMachine(
  { fleet, without }: Pick<Run, 'fleet' | 'without'>,
  entry: ReplicaEntry,
  epochAfterLeak: number,
  givenHashes: ReadonlySet<string> = new Set(),
): Promise<ChosenToken> {
  const followsLeak = epochAfterLeak > 0;
  if (!followsLeak) demandAllTokenFiles(fleet);
  const safeEpoch = Math.max(epochAfterLeak, recordsOf(fleet).firstSafeEpoch);
  const newest = newestSafeToken(fleet, safeEpoch);
  if (newest === undefined) return { ...(await makeToken(fleet, safeEpoch, true)), isNew: true };
  // After a leak, or if this command has just given the token out, the machines that have it may not run yet. They
  // count as in use without being asked.
  const isInUse = async (machine: Machine): Promise<boolean> => {
    if (followsLeak || givenHashes.has(machine.tokenHash ?? '')) return true;
    return !without.includes(machine.name) && (await isAlive(fleet, machine));
  };
  if (await mayReuseToken(fleet, newest, entry, isInUse)) return { ...newest, isNew: false };
  return { ...(await makeToken(fleet, newest.firstEpoch, false)), isNew: true };
}

/**
 * Checks that secrets/ has the token of every machine that is not adopted. If a file is missing, the newest remaining
 * token may be one from before a leak, and a new machine would get it.
 * @throws CommandError REFUSED
 */
function demandAllTokenFiles(fleet: FleetFile): void {
  for (const machine of readMachines(fleet)) if (!machine.isAdopted) tokenOf(fleet, machine);
}

/** The newest token, unless that was made for a root before `safeEpoch`. */
function newestSafeToken(fleet: FleetFile, safeEpoch: number): TokenFile | undefined {
  // A file without a count in its name stands for a leak. If its epoch is beyond `safeEpoch`, no such leak is known,
  // and the file is ignored: no replica serves that root epoch, so its token could never be sent.
  const usable = recordsOf(fleet).tokens.filter(({ firstEpoch, count }) => count > 1 || firstEpoch <= safeEpoch);
  const newest = usable.at(-1);
  return newest !== undefined && newest.firstEpoch >= safeEpoch ? newest : undefined;
}

/**
 * Decides whether a new machine may get this existing token. Another machine of the same `token_generation` must have
 * the token, be allowed by the policy, and be in use. Otherwise the fleet's folder may be an old copy, whose token the
 * operator has given up since. A token that no machine has ever had may be used in the first generation only.
 */
async function mayReuseToken(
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
  const policy = fleet.policy === null ? null : await loadPolicy(fleet.policy);
  for (const machine of users)
    if (tokenGenerationOf(machine) === generation && !wasRevoked(machine, policy) && (await isInUse(machine)))
      return true;
  return false;
}

/**
 * True if the commands have added the machine to the policy, as its file `listed` records, and the policy no longer has
 * any of its measurements.
 */
function wasRevoked(machine: Machine, policy: PolicyDocument | null): boolean {
  if (policy === null || !hasMark(machine, 'listed')) return false;
  return !measurementsOf(machine).some((one) => policy.lists(['kms', 'mrAggregated'], one));
}

/**
 * Asks whether the machine is ready, which a retired one is not. Before the fleet's first backup, this returns true
 * without asking, since the first machine is not ready while the fleet is being set up.
 */
async function isAlive(fleet: FleetFile, { url }: Machine): Promise<boolean> {
  if (!hasBackupsFolder(fleet)) return true;
  const answer = await askMainPort(url, '/ready').catch(() => null);
  return answer?.status === 200;
}

/**
 * Makes a new token when the operator adopts a root that is later than every token, so that new machines get none of
 * the earlier tokens. The fleet's folder does not know whether that root follows a leak, in which the thief may have
 * got them.
 */
export async function endTokensBefore(fleet: FleetFile, adoptedEpoch: number): Promise<void> {
  const newest = recordsOf(fleet).tokens.at(-1);
  if (newest !== undefined && newest.firstEpoch < adoptedEpoch) await makeToken(fleet, adoptedEpoch, false);
}

/**
 * Chooses the token for a machine that will hold only the leaked roots up to `epoch`, and returns its hash. The thief
 * can pose as that machine, so it gets the newest token from before the leak. If there is none, one is made for root
 * epoch 0.
 */
export async function leakedTokenHash(fleet: FleetFile, epoch: number): Promise<string> {
  const leaked = recordsOf(fleet).tokens.findLast(({ firstEpoch }) => firstEpoch <= epoch);
  return (leaked ?? (await makeToken(fleet, 0, true))).hash;
}

/**
 * Writes a new random token to secrets/, under the next free name for that root epoch.
 * @param firstEpoch the first root epoch under which the token may be sent
 * @param isFirst true for the first token of a fleet, and the first after a leak. Only those get count 1, a name
 * without a count.
 */
async function makeToken(fleet: FleetFile, firstEpoch: number, isFirst: boolean): Promise<TokenFile> {
  const last = recordsOf(fleet).tokens.findLast((token) => token.firstEpoch === firstEpoch);
  const count = isFirst && last === undefined ? 1 : (last?.count ?? 1) + 1;
  return saveToken(fleet, randomBytes(32).toString('hex'), firstEpoch, count);
}

/** Deletes the token files that were made for exactly this root epoch. */
export async function discardTokens(fleet: FleetFile, epoch: number): Promise<void> {
  for (const token of recordsOf(fleet).tokens) if (token.firstEpoch === epoch) await discardToken(token);
}

/**
 * Finds a machine's admin token in secrets/, by the hash in the machine's record. An adopted machine has no such hash,
 * and its token comes from the environment. If secrets/ has that token too, the file's first root epoch applies to it.
 * @throws CommandError REFUSED
 */
export function tokenOf(fleet: FleetFile, { name, tokenHash }: Machine): AdminToken {
  const fromEnvironment = adminTokenIn(process.env) ?? '';
  const tokenFile = recordsOf(fleet).tokens.find(({ hash }) => hash === (tokenHash ?? tokenHashOf(fromEnvironment)));
  if (tokenFile !== undefined) return tokenFile;
  if (tokenHash !== null) throw refused(missingTokenText(fleet, name));
  if (fromEnvironment === '') throw refused(`set DSTACK_KMS_ADMIN_TOKEN to the admin token of ${name}. ${RECOVER}`);
  return { text: fromEnvironment, firstEpoch: 0 };
}

/** A team shares machines/ but not secrets/. A backup is advised only if the last one here has that machine's token. */
function missingTokenText(fleet: FleetFile, name: string): string {
  const cause = `${secretsFolder(fleet)} lacks the admin token of ${name}`;
  const ask = `If a colleague has added ${name}, ask them for the newest file in their secrets/, and put it here under the same name with mode 0600. Otherwise put your own copy back`;
  return machinesInLastBackup(fleet)?.includes(name) ? `${cause}. ${ask}. ${RECOVER}` : `${cause}. ${ask}`;
}
