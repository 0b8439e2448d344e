/** An OS image that evidence names, or is expected to be of. */
export interface NamedImage {
  /** 32 bytes, lower-case hex, or "". */
  readonly hash: string;
  /** The VM configuration in use, JSON; it may hold documents about the image. */
  readonly vmConfig: string;
  /** The compose hash that the same evidence names, in lower-case hex; missing where it names none. */
  readonly composeHash?: string;
}

/** The party that vouches that a machine runs the image (spec/platforms.md). */
export type ImageBasis =
  /** The TEE's own measurements cover the firmware, the kernel and its command line. */
  | 'tee'
  /** The same on GCP, where UEFI variables and ACPI tables can still add code. */
  | 'gcp-tee'
  /** Google's vTPM, which covers the kernel image and not a replaced command line. */
  | 'gcp-vtpm'
  /** RTMR1 and RTMR2 cover that too, but only Google's vTPM vouches for the firmware that wrote them. */
  | 'gcp-vtpm-and-rtmrs'
  | 'nitro-tpm';
