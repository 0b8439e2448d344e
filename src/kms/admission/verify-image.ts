import { checkImage } from '../../attestation/appraisal/image.ts';
import type { NamedImage } from '../../attestation/appraisal/named-image.ts';
import type { ImageRules } from '../../attestation/appraisal/known-images.ts';
import type { VerifiedAttestation } from '../../attestation/evidence/verified.ts';
import type { Unchecked } from '../../attestation/launch/tdx-launch.ts';
import { withContext } from '../../lib/errors/with-context.ts';

/**
 * Checks that this machine was launched from the OS image it names (notes/kms.md section 14). The name itself is only a
 * claim. On a Nitro Enclave appraisal has already compared it.
 * @throws as `checkImage`
 * @returns what was accepted without a check; usually nothing
 */
export async function verifyImage(
  { platform }: VerifiedAttestation,
  image: NamedImage,
  rules: ImageRules,
  as: 'app' | 'kms',
): Promise<readonly Unchecked[]> {
  if (platform.kind === 'nitro-enclave') return [];
  try {
    // A list that refused the image of the next KMS would keep the root keys from every upgrade.
    const requiresGcpRegisters = as === 'app' && platform.kind === 'gcp-tdx' && rules.known.listsGcpImage?.() === true;
    const { unchecked } = await checkImage(platform, image, { ...rules, requiresGcpRegisters });
    return unchecked;
  } catch (error) {
    throw inImageContext(error);
  }
}

/** The phrase comes twice in the texts of the existing KMS (notes/kms.md section 21). */
export function inImageContext(error: unknown): unknown {
  const phrase = 'Failed to verify os image hash';
  return withContext(error, `${phrase}: ${phrase}`);
}
