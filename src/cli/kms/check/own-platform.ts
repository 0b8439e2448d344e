import { teeVariantOf } from '../../../attestation/evidence/attestation.ts';
import { PLATFORM_NAMES } from '../../../attestation/tee-variant.ts';
import type { KmsConfig } from '../../../kms/config/kms-config.ts';
import { ownGateProblem } from '../../../kms/authorization/release-gate.ts';
import type { OwnMachine } from './evidence.ts';
import { hasStoredKeys } from './key-directory.ts';
import { fault, type Trial } from './trial.ts';

/** A row only for a KMS whose release gate excludes the platform or the project that it runs in. */
export async function tryOwnPlatform(config: KmsConfig, own: OwnMachine): Promise<readonly Trial[]> {
  const made = await own.made.catch(() => null);
  if (made === null) return [];
  const variant = teeVariantOf(made.platform);
  const problem = ownGateProblem(made.platform, config);
  if (problem === null) return [];
  // Self-authorization applies the gate of the platform, but not the list of projects, to the KMS itself.
  const isPlatformOpen = variant === 'dstack-gcp-tdx' && config.gcpProjects.length > 0;
  const stillServes = (isPlatformOpen || !config.enforceSelfAuthorization) && (await hasStoredKeys(config));
  return [{ subject: 'own platform', tried: PLATFORM_NAMES[variant], ...fault(problem, { stillServes }) }];
}
