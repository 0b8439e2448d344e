import type { BootInfo } from '../../../attestation/evidence/boot-info.ts';
import { allowedPlatforms, type PlatformRules } from '../../../attestation/platform-rules.ts';
import { type Platform, platformOf } from '../../../attestation/tee-variant.ts';
import { perObject } from '../../../lib/async/per-object.ts';
import { PolicyError } from '../../../lib/errors/policy-error.ts';
import { diagnosed } from '../../../lib/errors/diagnostic.ts';
import type { DenialReason } from '../denial-reason.ts';
import type { PolicyParts } from './policy-format.ts';

type Apps = NonNullable<PolicyParts['apps']>;

/** Those of an application whose entry names none. Every other platform needs more trust, which its owner must choose. */
export const DEFAULT_PLATFORMS: readonly Platform[] = ['tdx', 'nitro'];

/** Where an application's entry admits machines. The entry `kms` has no default, since a measurement fits one platform. */
export function appPlatforms(entry: PlatformRules): readonly Platform[] {
  return allowedPlatforms(entry) ?? DEFAULT_PLATFORMS;
}

/** The reason against a machine of an application whose entry names no platforms. */
export function defaultPlatformReasons({ teeVariant }: BootInfo): readonly DenialReason[] {
  const platform = platformOf(teeVariant);
  if (DEFAULT_PLATFORMS.includes(platform)) return [];
  return denied(
    diagnosed(
      `platform ${platform} is not allowed by this policy entry: one without platforms admits only ${DEFAULT_PLATFORMS.join(' and ')}`,
      'PLATFORM_NOT_NAMED',
    ),
  );
}

/** The reason against a machine that is not where its entry lets it run. */
export function platformDenialReasons(
  { teeVariant, gcpProject }: BootInfo,
  rules: PlatformRules,
): readonly DenialReason[] {
  const platform = platformOf(teeVariant);
  const platforms = allowedPlatforms(rules);
  if (platforms !== null && !platforms.includes(platform))
    return denied(`platform ${platform} is not allowed by this policy entry`);
  if (platform !== 'gcp-tdx' || rules.gcpProjects === null) return [];
  if (gcpProject === undefined)
    return denied('this KMS cannot check gcpProjects of the policy: it must be dstack-node');
  if (gcpProject === '')
    return denied(
      "the certificate of the machine's vTPM names no Google Cloud project, or is not marked as production",
    );
  if (rules.gcpProjects.includes(gcpProject)) return [];
  return denied(`Google Cloud project ${gcpProject} is not allowed by this policy entry`);
}

/**
 * Only the image of an enclave is listed as a compose hash too. A machine on GCP that names such an image wants its hash to
 * pass as the digest of a kernel.
 */
export function enclaveImageReasons({ teeVariant, osImageHash }: BootInfo, apps: Apps): readonly DenialReason[] {
  if (teeVariant !== 'dstack-gcp-tdx' || !composeHashesOf(apps).has(osImageHash)) return [];
  return denied('OS image is not allowed on GCP: it is the image of a Nitro Enclave');
}

const composeHashesOf = perObject(
  (apps: Apps) =>
    new Set([...apps.values()].flatMap((entry) => (typeof entry === 'string' ? [] : entry.composeHashes))),
);

/** No change of the policy is suggested: the refused machine would choose the platform or project that gets allowed. */
function denied(reason: string): readonly DenialReason[] {
  return [{ error: new PolicyError('NOT_REGISTERED', reason), change: null }];
}
