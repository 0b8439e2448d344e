import { PLATFORM_NAMES, type TeeVariant } from '../attestation/tee-variant.ts';
import { ServiceError } from '../lib/errors/service-error.ts';

/**
 * The error for a call this platform does not support; names the platform and the call to use instead (spec/api.md
 * section 1).
 * @param instead methods by their names alone, which are the same in every protocol
 */
export function unsupportedPlatform(variant: TeeVariant, wanted: string, instead: string): ServiceError {
  return new ServiceError(
    'UNSUPPORTED_PLATFORM',
    `${wanted} is not available on ${PLATFORM_NAMES[variant]}; use ${instead}`,
  );
}
