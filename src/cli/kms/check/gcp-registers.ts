import { isGcpLaunch } from '../../../attestation/appraisal/known-images.js';
import type { KmsConfig } from '../../../kms/config/kms-config.js';
import { requiresGcpRegisters } from '../../../kms/config/weaknesses.js';
import { readJsonFile } from '../../../lib/config/json-file.js';
import { DstackError, orNull } from '../../../lib/errors/base.js';
import { IMAGES_FORMAT } from '../../../verifier/images/known-images-file.js';

/** The problem of a KMS that is open to GCP, demands listed registers there, and is not known to have any; else null. */
export function missingGcpRegisters({ gcpTdxKeyRelease, image, profile }: KmsConfig): string | null {
  if (!gcpTdxKeyRelease || !image.verify || !requiresGcpRegisters(profile)) return null;
  if (image.knownMeasurements !== null && listsGcpImage(image.knownMeasurements)) return null;
  return 'core.image.known_measurements: no registers for GCP were found, and without them this KMS refuses every machine there; list them as in docs/guides/gcp.md';
}

function listsGcpImage(path: string): boolean {
  const json = orNull(DstackError, () => readJsonFile(path).json);
  const entries = IMAGES_FORMAT.understand(json).parts.images?.values() ?? [];
  return [...entries].some((entry) => typeof entry !== 'string' && entry.some(isGcpLaunch));
}
