// All that the planner may know. It shows neither where the machines run, nor which kind of policy they have.
import type { ReplicaEntry } from '../../shared/fleet-file/entries.ts';
import type { Root } from '../../shared/fleet-folder/roots.ts';
import type { Finding } from '../finding.ts';
import type { Machine } from '../folder/machines.ts';
import type { Presence } from '../machines/platform.ts';
import type { Change, Edit } from '../policy/change.ts';
import type { PolicyView, Wait } from '../policy/policy.ts';
import type { PreparedRoot } from '../rotation/rotation-advice.ts';
import type { Replica, Serving } from '../state/replicas.ts';

/** A machine that the commands have described, that fleet.toml lists, and that is not to be discarded. */
export interface Described {
  readonly replica: Replica;
  readonly measurements: readonly string[];
  /** True once the policy has had it. */
  readonly wasAllowed: boolean;
  /** The edits that the policy has not had yet: the machine itself, or its present device. */
  readonly edits: readonly Edit[];
}

export interface Situation {
  /** The entries of fleet.toml, apart from those that --without names. */
  readonly entries: readonly ReplicaEntry[];
  readonly hasAdoptedEntry: boolean;
  readonly without: readonly string[];
  /** The keys of fleet.toml that have changed since a machine was described. */
  readonly changedKeys: readonly string[];
  /** The names of the described machines that differ from fleet.toml. */
  readonly differing: readonly string[];
  /** Those of them that have never served, and are described again. */
  readonly discarded: readonly Replica[];
  /** Every machine that is not retired. */
  readonly machines: readonly Machine[];
  readonly described: readonly Described[];
  readonly replicas: readonly Replica[];
  /** The replicas from which roots may be taken. */
  readonly sources: readonly Replica[];
  /** The machines that fleet.toml no longer lists. */
  readonly unlisted: readonly Machine[];
  readonly retired: readonly Machine[];
  /** By name, also of retired machines. */
  readonly presence: ReadonlyMap<string, Presence | 'unknown'>;
  /** A finding for each machine about which the platform has given no answer, unless --without names it. */
  readonly unanswered: readonly Finding[];
  readonly findings: readonly Finding[];
  /** Those which say that replicas decide by another policy than the one that the commands edit. */
  readonly differences: readonly Finding[];

  /** The verified roots, by epoch. */
  readonly roots: readonly Root[];
  readonly firstSafeEpoch: number;
  readonly newestServed: number;
  /** The next root, once this command has seen it on every replica and in a backup. */
  readonly prepared: PreparedRoot | null;
  /** The ready replicas that hold every root. */
  readonly readyWithAllRoots: readonly Serving[];
  /** True if the current root is on two replicas, or on one and in the last backup. */
  readonly hasTwoCopies: boolean;
  /** True if a replica that answers can make a backup for the holders of fleet.toml. */
  readonly canBackUp: boolean;
  /** True if the folder has a backup, and a replica has been shown none. */
  readonly isBackupUnknown: boolean;

  /** null if the commands cannot read the policy. */
  readonly allowed: PolicyView | null;
  readonly hasOpenChange: boolean;
  /** The mark of a leaked root, if the policy can have one and lacks it. */
  readonly leakMarks: readonly Edit[];
  /** The requests about applications that the policy has not had yet. */
  readonly creations: readonly Edit[];
  readonly allowances: readonly Edit[];
  readonly hasHadVersion: boolean;
}

/** Something that the commands do. A command takes each step at most once. */
export type Step =
  | { readonly step: 'prepare' | 'check-folder' | 'check-lockouts' | 'show-backup' | 'back-up' | 'confirm' }
  | { readonly step: 'describe'; readonly entries: readonly ReplicaEntry[] }
  | { readonly step: 'adopt'; readonly entry: ReplicaEntry }
  | { readonly step: 'bring'; readonly machine: Machine | Replica; readonly to: Presence }
  | { readonly step: 'identify' | 'bootstrap' | 'discard'; readonly machine: Replica }
  | { readonly step: 'join'; readonly machine: Replica; readonly sources: readonly Replica[] }
  | { readonly step: 'fetch'; readonly machines: readonly Replica[]; readonly sources: readonly Replica[] }
  | { readonly step: 'close-windows'; readonly machines: readonly Replica[] }
  | { readonly step: 'check-names' | 'retire'; readonly machines: readonly Machine[] }
  | { readonly step: 'change'; readonly change: Change }
  | RootStep;

interface NewRoot {
  readonly epoch: number;
  readonly root: Root;
}

export type RootStep =
  | { readonly step: 'find-old-machine' }
  | { readonly step: 'register-first-root'; readonly root: Root }
  | { readonly step: 'create-root' | 'retire-old-machines'; readonly epoch: number }
  | { readonly step: 'create-root-after-leak'; readonly machine: Replica }
  | { readonly step: 'await-followers'; readonly prepared: PreparedRoot }
  | ({ readonly step: 'register-root' | 'activate' } & NewRoot)
  | ({ readonly step: 'secure-root'; readonly wasHeld: boolean } & NewRoot)
  | ({ readonly step: 'activate-after-leak'; readonly wasActive: boolean } & NewRoot);

export type RootHold =
  | { readonly hold: 'waits' | 'not-whole' | 'no-maker' }
  | { readonly hold: 'not-retired'; readonly findings: readonly Finding[] }
  | { readonly hold: 'follows-leak' | 'root-lost'; readonly epoch: number }
  | { readonly hold: 'not-requested'; readonly prepared: PreparedRoot }
  | { readonly hold: 'stranded'; readonly prepared: PreparedRoot; readonly activate: boolean }
  | { readonly hold: 'changed-settings'; readonly keys: readonly string[] }
  | { readonly hold: 'spoiled-disk'; readonly machine: Replica }
  | ({ readonly hold: 'not-requested-after-leak' } & NewRoot);

/** The planner's reason for going no further. planner/holds.ts has the words. */
export type Hold = { readonly mayPass?: true } & (
  | { readonly hold: 'second-root' | 'unreadable-policy' | 'has-application' | 'no-replica' | 'one-copy' }
  | { readonly hold: 'set-up-open' | 'no-source' | 'needs-holders' | 'outdated' | 'too-few-to-retire' }
  | { readonly hold: 'unverified-root'; readonly epoch: number }
  | { readonly hold: 'no-longer-allowed'; readonly machine: Machine }
  | { readonly hold: 'faults' | 'differences' | 'unanswered'; readonly findings: readonly Finding[] }
  | RootHold
);

export type Item = Step | Wait | Hold;

export const isStep = (item: Item): item is Step => 'step' in item;
export const isHold = (item: Item): item is Hold => 'hold' in item;
export const isWait = (item: Item): item is Wait => 'who' in item;
