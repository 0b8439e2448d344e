import type { CurrentRoot } from '../authorization/app-authorizer.ts';
import type { Keyring } from '../keys/keyring.ts';
import type { HeldHashes, ServedEpochs } from './served-epochs.ts';
import { diagnosed } from '../../lib/errors/diagnostic.ts';

export interface EpochRow {
  readonly epoch: number;
  readonly state: 'retired' | 'current' | 'registered' | 'pending' | 'served' | 'unregistered' | 'unknown';
  readonly caPubkey: Uint8Array;
  readonly k256Pubkey: Uint8Array;
  readonly chainHash: Uint8Array;
  /** Empty for a retired root, and where none is known. */
  readonly attestation: Uint8Array;
  readonly leaked: boolean;
}

export interface EpochReport {
  readonly epochs: EpochRow[];
  readonly problems: string[];
  /** Applications that an activation would strand, or that stay on a leaked root. They fail no step of this KMS. */
  readonly applicationProblems: string[];
  /** Those of them that only may apply. */
  readonly doubts: string[];
  /** Worth knowing, and no reason to stop. */
  readonly notes: string[];
  /** All of `problems`, and the notes that are not about applications. */
  readonly findings: EpochFinding[];
}

/** As in admin.proto. */
export interface EpochFinding {
  readonly code: 'ROLLBACK' | 'EPOCHS' | 'PEER' | 'NOT_CHECKED' | 'NOTE';
  readonly peer?: string;
  readonly text: string;
}

/** Adds findings to a report, and their sentences too. */
export function withFindings(report: EpochReport, findings: readonly EpochFinding[]): EpochReport {
  const texts = (areNotes: boolean): string[] =>
    findings.flatMap(({ code, text }) => ((code === 'NOTE' || code === 'NOT_CHECKED') === areNotes ? text : []));
  return {
    ...report,
    problems: [...report.problems, ...texts(false)],
    notes: [...report.notes, ...texts(true)],
    findings: [...report.findings, ...findings],
  };
}

export const asNote = (text: string): EpochFinding => ({ code: 'NOTE', text });

/** The roots that the policy has registered. */
export interface Registries {
  /** undefined where the policy registers no roots, null where it gave no answer. */
  readonly confirmed: CurrentRoot | undefined | null;
  /** By the head of a chain; undefined for other policies. */
  readonly head: CurrentRoot | undefined;
}

export function epochRows(keyring: Keyring, registries: Registries, served: ServedEpochs): EpochRow[] {
  return keyring.epochs.map(({ rootCaKey, k256, attestation = new Uint8Array() }, epoch) => ({
    epoch,
    state: stateOf(epoch, keyring, registries, served),
    caPubkey: rootCaKey.spki,
    k256Pubkey: k256.publicKey,
    chainHash: Buffer.from(keyring.hashAt(epoch) ?? '', 'hex'),
    attestation: epoch < keyring.currentEpoch ? new Uint8Array() : attestation,
    leaked: epoch < keyring.firstSafeEpoch(),
  }));
}

/** The first root after the current one that may be activated. */
export function awaitedEpoch(rows: readonly { epoch: number; state: string }[], current: number): number | undefined {
  return rows.slice(current + 1).find(({ state }) => ['registered', 'pending', 'unknown'].includes(state))?.epoch;
}

/** What keeps a KMS from serving the newest registered root; null if nothing does. */
export function registryProblem(
  roots: Keyring,
  registry: CurrentRoot | undefined,
  served: ServedEpochs,
): string | null {
  const rollback = served.rootRollback(roots, registry?.rootEpoch ?? 0);
  if (registry === undefined)
    return rollback === null
      ? null
      : `the policy registers no roots, and this KMS has served root epoch ${served.rootEpoch}: register them again`;
  const conflict = rollback ?? registeredConflict(registry, served);
  if (conflict !== null) return conflict;
  const missing = roots.missing(registry);
  if (missing !== null) return lacking(missing.epoch, roots);
  return roots.hashAt(registry.rootEpoch) === registry.rootEpochHash
    ? served.rootConflict(roots, registry.rootEpoch)
    : `the root keys up to epoch ${registry.rootEpoch} are not the registered ones`;
}

/** The same for a registration that a chain has not confirmed yet. */
export function unconfirmedProblem(roots: Keyring, head: CurrentRoot | undefined): string | null {
  const missing = roots.missing(head);
  if (missing === null) return null;
  return `a root that this KMS lacks is being registered for epoch ${missing.epoch}: fetch it when the chain has confirmed that`;
}

/** Why the registry cannot be followed, when it gives the number of a served root to another; null otherwise. */
export function registeredConflict(registry: CurrentRoot, served: ServedEpochs): string | null {
  const { rootEpoch, rootEpochHash, latestRootEpoch = rootEpoch, latestRootEpochHash = rootEpochHash } = registry;
  const rival = (epoch: number, hash: string): string | null =>
    epoch === 0 || epoch > served.highestRootEpoch ? null : served.rootConflict({ hashAt: () => hash }, epoch);
  return rival(rootEpoch, rootEpochHash) ?? rival(latestRootEpoch, latestRootEpochHash);
}

function lacking(epoch: number, roots: Keyring): string {
  return roots.followsLeak(epoch)
    ? diagnosed(
        `the registered root of epoch ${epoch} is not the one that this KMS holds since a leak`,
        'ROOT_DIFFERS_AFTER_LEAK',
      )
    : diagnosed(`this KMS lacks the registered root of epoch ${epoch}`, 'ROOT_MISSING');
}

/** A sentence if `epoch` lies before a leak that this KMS has left behind once. */
export function returnToLeak(keyring: Keyring, epoch: number, served: ServedEpochs): readonly string[] {
  const safe = keyring.firstSafeEpoch(served.highestRootEpoch);
  if (epoch >= safe) return [];
  return [
    `root epoch ${epoch} has leaked, and the attacker has every key under it: make root epoch ${safe} current again`,
  ];
}

export function stateOf(
  epoch: number,
  roots: HeldHashes,
  { confirmed, head }: Registries,
  served: ServedEpochs,
): EpochRow['state'] {
  if (confirmed === null) return 'unknown';
  const { rootEpoch = -1, rootEpochHash } = confirmed ?? {};
  if (epoch < rootEpoch) return 'retired';
  if (epoch === rootEpoch && roots.hashAt(epoch) === rootEpochHash) return 'current';
  if (lists(confirmed, roots, epoch)) return 'registered';
  if (lists(head, roots, epoch)) return 'pending';
  if (epoch > 0 && epoch <= served.highestRootEpoch && served.rootConflict(roots, epoch) === null) return 'served';
  return confirmed !== undefined && epoch > rootEpoch && confirmed.latestRootEpoch === undefined
    ? 'unknown'
    : 'unregistered';
}

function lists(registry: CurrentRoot | undefined, roots: HeldHashes, epoch: number): boolean {
  const { latestRootEpoch = -1, latestRootEpochHash } = registry ?? {};
  return epoch <= latestRootEpoch && roots.hashAt(latestRootEpoch) === latestRootEpochHash;
}
