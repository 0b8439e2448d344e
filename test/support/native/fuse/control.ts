import type { NsmFaults, RtmrFaults, SnpFaults, TpmFaults, TsmFaults } from './faults.ts';

/** A test's message to the devices; omitted settings stay unchanged. */
export interface Order {
  readonly tsm?: TsmFaults;
  readonly rtmr?: RtmrFaults;
  readonly nsm?: NsmFaults;
  readonly tpm?: TpmFaults;
  readonly snp?: SnpFaults;
  /** Resets the registers as at a boot, and removes all entries. */
  readonly reboot?: boolean;
}

/** Requests seen by the devices since the faults were last set. */
export interface Seen {
  /** Blobs committed to `inblob`, hex. */
  readonly inblobs: readonly string[];
  /** Reads of blobs. */
  readonly reads: number;
  readonly rtmrs: readonly Uint8Array[];
  /** Command codes sent to the TPM. */
  readonly tpmCommands: readonly number[];
  /** Number of objects and sessions that users of the TPM did not unload. */
  readonly tpmLeaked: number;
}
