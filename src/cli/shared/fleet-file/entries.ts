// The contents of a checked fleet.toml.
import type { KmsConfig } from '../../../kms/config/kms-config.ts';
import type { CommandError } from '../../../lib/errors/command-error.ts';
import type { Shape } from './fleet-schema.ts';
import type { Settings } from './machine-settings.ts';
import type { Migration } from './migration.ts';

export interface Gcp {
  readonly project: string;
  /** null until a command has asked Google for it. */
  readonly number: string | null;
  readonly domain: string;
  readonly allowFrom: readonly string[];
}

export interface ReplicaEntry {
  readonly name: string;
  /** An origin: it has no final slash. */
  readonly url: string;
  readonly admin: string | null;
  /** Only a machine that the commands create on Google Cloud has one. */
  readonly zone?: string | undefined;
  /** It was made by hand, and the commands never describe it. */
  readonly isAdopted: boolean;
  /** Paths in it are as written. */
  readonly shape: Shape;
}

/** One table `[app.<name>]`. */
export interface AppEntry {
  readonly name: string;
  readonly kind: 'compose' | 'enclave';
  readonly file: string;
  /** null for an application that the commands create. */
  readonly id: string | null;
  readonly zone: string | null;
}

/** A checked fleet.toml. Its paths are absolute. */
export interface FleetFile {
  readonly path: string;
  readonly directory: string;
  /** The path of the policy file that is served, or the URL of the database; null if the commands cannot edit the policy. */
  readonly policy: string | null;
  readonly rootCa: string | null;
  /** It has no final slash. */
  readonly rootsUrl: string | null;
  readonly gcp: Gcp | null;
  /** Its address in hex, and the seconds of delay without which no version is allowed. */
  readonly timelock: { readonly address: string; readonly delay: number } | null;
  readonly apps: readonly AppEntry[];
  /** The configuration of a described machine, without that machine's own names, admin token and root. */
  readonly config: KmsConfig;
  /** The table `[settings]`, with the providers' pins and what follows from `[gcp]`. */
  readonly settings: Settings;
  /** Its machines are those of `dstack dev` in this folder. */
  readonly isSimulated: boolean;
  readonly replicas: readonly ReplicaEntry[];
  /** null unless the file on the disk still has `version`. The other fields are those of the migrated file. */
  readonly migration: Migration | null;
  /** Why no machine may be described from it, although the existing ones can be run; null if one may. */
  readonly unfitForNewMachines: CommandError | null;
}
