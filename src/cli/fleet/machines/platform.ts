// The interface of the fleet commands to the place where a machine runs: a host of the operator's, or Google Cloud.
import type { ReplicaEntry } from '../../shared/fleet-file/fleet-file.ts';
import type { MachineFacts } from '../../shared/fleet-file/machine-settings.ts';
import type { Machine } from '../folder/machines.ts';
import type { Wait } from '../policy/policy.ts';
import type { Replica } from '../state/replicas.ts';

/** A `closed` machine exists, and only the operator reaches it. */
export type Presence = 'absent' | 'closed' | 'open';

export interface Identity {
  readonly measurements: readonly string[];
  /** null if nobody has stated it. */
  readonly device: string | null;
}

export interface Machines {
  /** Creates or updates what all machines need, such as a firewall. */
  prepare(): Promise<void>;
  /** Writes the files of a new machine. */
  describe(entry: ReplicaEntry, facts: MachineFacts): Promise<Machine>;
  /** Finds the measurements and the device that the policy must allow, and records them. */
  identify(machine: Machine): Promise<Identity | Wait>;
  presence(machine: Machine): Promise<Presence | 'unknown'>;
  /** Takes the steps that need no person. A replica that is down is also to answer again. */
  bringTo(machine: Machine | Replica, wanted: Presence): Promise<Wait | null>;
  /** The names that applications call, and that do not lead to one of these machines yet. */
  namesToMove(serving: readonly Machine[]): Promise<Wait | null>;
}
