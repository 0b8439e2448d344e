import { z } from 'zod';
import { GCP_FIRMWARE_PCR0 } from '../../attestation/appraisal/known-images.js';
import { duration } from '../../lib/config/duration.js';
import { camelCased, hexText, pathValue } from '../../lib/config/values.js';

const hash = hexText(32);

export const downloadUrl = z
  .string()
  .refine((text) => /^https?:\/\//.test(text) && URL.canParse(text) && text.includes('{OS_IMAGE_HASH}'), {
    error: 'must be an http or https URL with {OS_IMAGE_HASH} in it',
  });

/** `core.image`: how the KMS checks the OS image that a caller names. */
export const imageTable = z.strictObject({
  verify: z.boolean().default(true),
  /** File of launch measurements by image; null for none. */
  known_measurements: pathValue.nullable().default(null),
  /** Accepted PCR 0 values of GCP machines. */
  gcp_pcr0: z.array(hash).min(1).max(64).default([GCP_FIRMWARE_PCR0]),
  /** Images whose machines may have any ACPI tables. */
  insecure_allow_any_acpi_tables: z.array(hash).max(1024).default([]),
  cache_dir: pathValue.default('/usr/share/dstack/images'),
  /** null to fetch no images. */
  download_url: downloadUrl.nullable().default(null),
  download_timeout: duration.default(120),
});

export function imageOf(raw: z.infer<typeof imageTable>) {
  const {
    gcp_pcr0: gcpFirmware,
    insecure_allow_any_acpi_tables: insecureAnyAcpiTables,
    download_timeout: downloadTimeoutSeconds,
    ...settings
  } = raw;
  return camelCased({ ...settings, gcpFirmware, insecureAnyAcpiTables, downloadTimeoutSeconds });
}
