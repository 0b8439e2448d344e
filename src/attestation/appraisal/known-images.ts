import { hex } from '../../lib/encoding/hex.ts';
import type { TdxLaunchRules } from '../launch/tdx-launch.ts';
import type { TdReport } from '../tdx/quote.ts';

/** Launch measurements of an OS image on one machine shape of plain TDX; 48 bytes each, lower-case hex. */
export interface TdxLaunch {
  readonly mrtd: string;
  readonly rtmr0: string;
  readonly rtmr1: string;
  readonly rtmr2: string;
}

/** Launch measurement of an OS image on SEV-SNP: the launch digest of the report, 48 bytes, lower-case hex. */
export interface SnpLaunch {
  readonly measurement: string;
}

/** Registers of a machine on GCP that has booted the disk of an OS image; lower-case hex. */
export interface GcpLaunch {
  /** 32 bytes, signed by the vTPM. The others have 48 bytes, and Intel's keys sign them. */
  readonly pcr2: string;
  readonly rtmr1: string;
  readonly rtmr2: string;
  /** Google's firmware. Where it is missing, other firmware may have written RTMR1 and RTMR2. */
  readonly mrtd?: string;
}

export type Launch = TdxLaunch | SnpLaunch | GcpLaunch;

export const isTdxLaunch = (launch: Launch): launch is TdxLaunch => 'rtmr0' in launch;
export const isGcpLaunch = (launch: Launch): launch is GcpLaunch => 'pcr2' in launch;

export function matchesTdxLaunch({ mrTd, rtmrs }: Pick<TdReport, 'mrTd' | 'rtmrs'>, launch: TdxLaunch): boolean {
  const [rtmr0, rtmr1, rtmr2] = rtmrs.map(hex);
  return launch.mrtd === hex(mrTd) && launch.rtmr0 === rtmr0 && launch.rtmr1 === rtmr1 && launch.rtmr2 === rtmr2;
}

/**
 * Port: the launch measurements an operator registered for an OS image (32-byte hash, lower-case hex); empty for none.
 */
export interface KnownImages {
  /**
   * @param isForGcp true for a machine on GCP, which passes without an entry. The list must then be sure that it has none
   * @throws PolicyError BACKEND_… when the list cannot be read
   */
  launchMeasurements(osImageHash: string, isForGcp?: boolean): readonly Launch[];
  /** True once some image has registers for GCP. @throws as `launchMeasurements` */
  listsGcpImage?(): boolean;
}

/** Reference values for verifying OS images. */
export interface ImageRules extends TdxLaunchRules {
  readonly known: KnownImages;
  /** Accepted values of PCR 0 for the firmware of GCP machines; 32 bytes each, lower-case hex. */
  readonly gcpFirmware: readonly string[];
  /** True to refuse a machine on GCP whose image has no registers in `known`. */
  readonly requiresGcpRegisters?: boolean;
  /**
   * True for a hash that is known to name an image in another way than by its kernel's digest, for example because the
   * image's checksum file is at hand.
   * @param osImageHash 32 bytes, lower-case hex
   */
  readonly isNoKernelDigest?: (osImageHash: string) => Promise<boolean>;
  /**
   * `is_dev` in the `metadata.json` of an image, for verdicts; null when its files are not at hand.
   * @param osImageHash 32 bytes, lower-case hex
   */
  readonly isForDevelopment?: (osImageHash: string) => Promise<boolean | null>;
}

/** PCR 0 of Google's OVMF version 2 (notes/attestation.md section 2.5). */
export const GCP_FIRMWARE_PCR0 = '0cca9ec161b09288802e5a112255d21340ed5b797f5fe29cecccfd8f67b9f802';

/** Knows the images of Google's machines only, which name their kernel themselves. */
export const NO_KNOWN_IMAGES: ImageRules = {
  known: { launchMeasurements: () => [] },
  gcpFirmware: [GCP_FIRMWARE_PCR0],
  files: null,
  insecureAnyAcpiTables: new Set(),
};

/** @param launches measurements by image hash, both in lower-case hex */
export function knownImages(launches: Readonly<Record<string, readonly Launch[]>>): ImageRules {
  const known = new Map(Object.entries(launches));
  return { ...NO_KNOWN_IMAGES, known: { launchMeasurements: (hash) => known.get(hash) ?? [] } };
}
