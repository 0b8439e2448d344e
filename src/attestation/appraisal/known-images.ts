import type { TdxLaunchRules } from '../launch/tdx-launch.js';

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

/**
 * Port: the launch measurements an operator registered for an OS image (32-byte hash, lower-case hex); empty for none.
 */
export interface KnownImages {
  /** @throws PolicyError BACKEND_… when the list cannot be read */
  launchMeasurements(osImageHash: string): readonly (TdxLaunch | SnpLaunch)[];
}

/** Reference values for verifying OS images. */
export interface ImageRules extends TdxLaunchRules {
  readonly known: KnownImages;
  /** Accepted values of PCR 0 for the firmware of GCP machines; 32 bytes each, lower-case hex. */
  readonly gcpFirmware: readonly string[];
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
export function knownImages(launches: Readonly<Record<string, readonly (TdxLaunch | SnpLaunch)[]>>): ImageRules {
  const known = new Map(Object.entries(launches));
  return { ...NO_KNOWN_IMAGES, known: { launchMeasurements: (hash) => known.get(hash) ?? [] } };
}
