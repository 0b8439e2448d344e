// Faults that a test can make the mounted devices show. Plain data, since it is sent to another process.

/** For both directories of configfs-tsm. */
export interface TsmFaults {
  /** Text of the entry's `provider`, or null for the real one. */
  readonly provider: string | null;
  /** Text of `generation` instead of the number, or null. */
  readonly generationText: string | null;
  /**
   * Increase of the generation after a write of `inblob`: 1 is normal, 0 is stuck, 2 means that another process wrote
   * too.
   */
  readonly generationStep: number;
  /** Milliseconds until the generation moves. */
  readonly generationDelayMs: number;
  /** Increase of the generation at a read of `outblob`, as if another process wrote in between. */
  readonly generationStepOnRead: number;
  /** errnos for the next writes of `inblob`, in order; later writes succeed. */
  readonly writeErrnos: readonly number[];
  /** errnos for the next closes of a descriptor after a write. */
  readonly closeErrnos: readonly number[];
  /** Bytes accepted of one write, or null for all. */
  readonly writeTakes: number | null;
  /** errnos for the next reads of `outblob`. */
  readonly readErrnos: readonly number[];
  /** Milliseconds for a read of `outblob`; interruptible, like the driver's wait for the quote. */
  readonly readDelayMs: number;
  /** Bytes returned by one read of `outblob`, or null for as many as requested. */
  readonly readGives: number | null;
  /** Length of `outblob`, or null for real evidence. */
  readonly blobBytes: number | null;
  /** True for evidence over other report data than written. */
  readonly otherReportData: boolean;
  /** Bytes of `auxblob`, or null for certificates. */
  readonly auxiliaryBytes: Uint8Array | null;
}

export const NO_TSM_FAULTS: TsmFaults = {
  provider: null,
  generationText: null,
  generationStep: 1,
  generationDelayMs: 0,
  generationStepOnRead: 0,
  writeErrnos: [],
  closeErrnos: [],
  writeTakes: null,
  readErrnos: [],
  readDelayMs: 0,
  readGives: null,
  blobBytes: null,
  otherReportData: false,
  auxiliaryBytes: null,
};

export interface RtmrFaults {
  /** errnos for the next extensions, by file or by ioctl; the register stays unchanged. */
  readonly extendErrnos: readonly number[];
  /** Bytes accepted of one write to a register's file, or null for all. */
  readonly writeTakes: number | null;
  /** errnos for the next TDREPORT requests. */
  readonly reportErrnos: readonly number[];
  /** Milliseconds a TDREPORT takes. */
  readonly reportDelayMs: number;
}

export const NO_RTMR_FAULTS: RtmrFaults = { extendErrnos: [], writeTakes: null, reportErrnos: [], reportDelayMs: 0 };

export interface NsmFaults {
  /** errnos for the next requests. */
  readonly errnos: readonly number[];
  /** Name of the error in the module's answer, or null. */
  readonly error: string | null;
  /** Length reported for the answer, or null for the real one. */
  readonly length: bigint | null;
  /** Replaces the module's answer. */
  readonly answer: Uint8Array | null;
  /** True for a document over other user data than requested. */
  readonly otherUserData: boolean;
  readonly delayMs: number;
}

export const NO_NSM_FAULTS: NsmFaults = {
  errnos: [],
  error: null,
  length: null,
  answer: null,
  otherUserData: false,
  delayMs: 0,
};

export interface TpmFaults {
  /** NitroTPM only: a command that takes this long. */
  readonly slow?: { readonly command: number; readonly ms: number };
  /** NitroTPM only: replaces the response of the NSM. */
  readonly nsmAnswer?: Uint8Array;
  /** errnos for the next commands, which are not executed. */
  readonly writeErrnos: readonly number[];
  readonly readErrnos: readonly number[];
  /** Response codes for the next commands with these codes, which are not executed. */
  readonly refusals: readonly { readonly command: number; readonly rc: number }[];
  /** Replaces the TPM's response. */
  readonly answer: Uint8Array | null;
  /** Bytes returned by one read, or null for as many as requested. */
  readonly readGives: number | null;
  /** Milliseconds each command takes. */
  readonly delayMs: number;
}

export const NO_TPM_FAULTS: TpmFaults = {
  writeErrnos: [],
  readErrnos: [],
  refusals: [],
  answer: null,
  readGives: null,
  delayMs: 0,
};

export interface SnpFaults {
  /** Launches the guest with these texts of a host, or with null as the machine of `machine.ts`. */
  readonly launch: { readonly vmConfig: string; readonly mrConfig: string } | null;
  /** True when the host provides certificates, at the device and in configfs-tsm. */
  readonly certificates: boolean;
  /** Length to which the certificates at the device are padded, or null for no padding. */
  readonly tableBytes: number | null;
  /** errnos for the next requests to `/dev/sev-guest`, with the firmware error reported then. */
  readonly errnos: readonly number[];
  readonly firmwareError: number;
  /** Status and report size in the firmware's response; null for the real size. */
  readonly status: number;
  readonly reportBytes: number | null;
  /** True for a report over other data than requested. */
  readonly otherReportData: boolean;
}

export const NO_SNP_FAULTS: SnpFaults = {
  launch: null,
  certificates: true,
  tableBytes: null,
  errnos: [],
  firmwareError: 0,
  status: 0,
  reportBytes: null,
  otherReportData: false,
};

/** A list of errnos, each used once. */
export class ErrnoQueue {
  #left: number[] = [];
  fill(errnos: readonly number[]): void {
    this.#left = [...errnos];
  }
  next(): number {
    return this.#left.shift() ?? 0;
  }
}
