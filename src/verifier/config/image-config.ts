import { z } from 'zod';
import { GCP_FIRMWARE_PCR0 } from '../../attestation/appraisal/known-images.ts';
import { duration } from '../../lib/config/duration.ts';
import { camelCased, hexText, pathValue } from '../../lib/config/values.ts';

const hash = hexText(32);

export const downloadUrl = z
  .string()
  .refine((text) => /^https?:\/\//.test(text) && URL.canParse(text) && text.includes('{OS_IMAGE_HASH}'), {
    error: 'must be an http or https URL with {OS_IMAGE_HASH} in it',
  });

/** `core.image`: how the KMS checks the OS image that a caller names. */
export const imageTable = z.strictObject({
  /**
   * Check the caller's [OS image](docs/reference/kms-configuration.md#os-images). An enclave's image is always checked.
   * `false` needs simulated roots.
   */
  verify: z.boolean().default(true),
  /** A file that lists the measurements of [OS images](docs/reference/kms-configuration.md#os-images). */
  known_measurements: pathValue.nullable().default(null),
  /**
   * The accepted values of PCR 0, which measures the firmware on GCP. The default is that of Google's OVMF version 2.
   */
  gcp_pcr0: z.array(hash).min(1).max(64).default([GCP_FIRMWARE_PCR0]),
  /**
   * Hashes of images whose ACPI tables go unchecked. These tables hold code that the guest runs. Machines with swtpm
   * and [some with GPUs](docs/guides/gpu-attestation.md#genuine-machines-that-are-refused) need this.
   */
  insecure_allow_any_acpi_tables: z.array(hash).max(1024).default([]),
  /** Keeps each image, unpacked in `images/<hash>`. In a container, use `/var/lib/kms/cache`. */
  cache_dir: pathValue.default('/usr/share/dstack/images'),
  /** The URL of image archives, with `{OS_IMAGE_HASH}` in place of the hash. Without it, no image is downloaded. */
  download_url: downloadUrl.nullable().default(null),
  /** The longest time for one download, from 1 s to 1 h. */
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
