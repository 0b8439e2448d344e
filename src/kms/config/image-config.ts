import { z } from 'zod';
import { GCP_FIRMWARE_PCR0 } from '../../attestation/appraisal/known-images.js';
import { duration } from '../../lib/config/duration.js';
import { hexText, pathValue } from '../../lib/config/values.js';

/** How the KMS checks the OS image that a caller names. */
export interface ImageConfig {
  readonly verify: boolean;
  /** File of launch measurements by image; null for none. */
  readonly knownMeasurements: string | null;
  /** Accepted PCR 0 values of GCP machines, lower-case hex. */
  readonly gcpFirmware: readonly string[];
  /** Images whose machines may have any ACPI tables, lower-case hex. */
  readonly insecureAnyAcpiTables: readonly string[];
  readonly cacheDir: string;
  /** With `{OS_IMAGE_HASH}`; null to fetch no images. */
  readonly downloadUrl: string | null;
  readonly downloadTimeoutSeconds: number;
}

const hash = hexText(32);

const downloadUrl = z
  .string()
  .refine((text) => /^https?:\/\//.test(text) && URL.canParse(text) && text.includes('{OS_IMAGE_HASH}'), {
    error: 'must be an http or https URL with {OS_IMAGE_HASH} in it',
  });

/** `core.image` of the KMS. */
export const imageTable = z.strictObject({
  verify: z.boolean().default(true),
  known_measurements: pathValue.nullable().default(null),
  gcp_pcr0: z.array(hash).min(1).max(64).default([GCP_FIRMWARE_PCR0]),
  insecure_allow_any_acpi_tables: z.array(hash).max(1024).default([]),
  cache_dir: pathValue.default('/usr/share/dstack/images'),
  download_url: downloadUrl.nullable().default(null),
  download_timeout: duration.default(120),
});

export function imageOf(raw: z.infer<typeof imageTable>): ImageConfig {
  return {
    verify: raw.verify,
    knownMeasurements: raw.known_measurements,
    gcpFirmware: raw.gcp_pcr0,
    insecureAnyAcpiTables: raw.insecure_allow_any_acpi_tables,
    cacheDir: raw.cache_dir,
    downloadUrl: raw.download_url,
    downloadTimeoutSeconds: raw.download_timeout,
  };
}
