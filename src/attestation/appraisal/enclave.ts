import { hex } from '../../lib/encoding/hex.ts';
import { AppraisalError } from '../../lib/errors/appraisal-error.ts';
import { nitroImageHash } from '../evidence/measurements.ts';
import { osImageHashOf } from '../evidence/vm-config.ts';
import type { NsmDocument } from '../nitro/document.ts';
import { isDebugEnclave } from '../nitro/verify.ts';
import { type Claim, claimOf, contraindicated } from './claim.ts';
import { UNSTATED_BY_AWS } from './nitro-tpm.ts';
import type { AppraisalPolicy } from './policy.ts';

/**
 * VM configurations that name an enclave's image hash: the one in the evidence, and one given beside it; "" for none.
 */
export interface ClaimedImages {
  readonly embedded: string;
  readonly given: string;
}

/**
 * The claims of a Nitro Enclave. AWS publishes no TCB status, and no hardware signature covers the application id.
 * Neither configuration may name another image than the measured one, and the one in force (`given`, else `embedded`)
 * must name it. Refusals: DEBUG_MODE, IMAGE_HASH_MISMATCH.
 * @param images null for a document that came without a configuration
 * @throws VerificationError VM_CONFIG_MALFORMED
 */
export function enclaveClaims(
  document: NsmDocument,
  images: ClaimedImages | null,
  policy: AppraisalPolicy,
): readonly Claim[] {
  const debug = isDebugEnclave(document);
  return [
    debugClaim(debug, policy),
    ...UNSTATED_BY_AWS.map((name) => claimOf(name, 'none', null)),
    // The measurements of a debug enclave are zeros, so there is no image to compare.
    debug || images === null ? claimOf('image-measured', 'none', null) : imageClaim(document, images),
    claimOf('application-measured', 'none', false),
  ];
}

function debugClaim(debug: boolean, { insecureAllowDebug }: AppraisalPolicy): Claim {
  if (!debug) return claimOf('debug-disabled', 'affirming', true);
  if (insecureAllowDebug) return claimOf('debug-disabled', 'warning', false);
  return contraindicated(
    'debug-disabled',
    false,
    new AppraisalError('DEBUG_MODE', 'nitro enclave is in debug mode (PCR0/1/2 are zeroed); refusing to verify'),
  );
}

function imageClaim(document: NsmDocument, { embedded, given }: ClaimedImages): Claim {
  const computed = hex(nitroImageHash(document));
  const inEvidence = hex(osImageHashOf(embedded, { unwrap: false }));
  const claimed = [
    ...(given !== '' ? [hex(osImageHashOf(given, { unwrap: false }))] : []),
    ...(given === '' || inEvidence !== '' ? [inEvidence] : []),
  ];
  const other = claimed.find((image) => image !== computed);
  if (other === undefined) return claimOf('image-measured', 'affirming', computed);
  return contraindicated(
    'image-measured',
    computed,
    new AppraisalError('IMAGE_HASH_MISMATCH', `os_image_hash mismatch: expected=${other}, computed=${computed}`),
  );
}
