import { teeVariantOf } from '../../../attestation/evidence/attestation.js';
import { PLATFORM_NAMES } from '../../../attestation/tee-variant.js';
import type { KmsConfig } from '../../../kms/config/kms-config.js';
import { ownGateProblem, ownProjectProblem } from '../../../kms/admission/release-gate.js';
import type { OwnMachine } from './evidence.js';
import { hasStoredKeys } from './key-directory.js';
import { fault, type Trial } from './trial.js';

/** A row only for a KMS whose release gate excludes the platform or the project that it runs in. */
export async function tryOwnPlatform(config: KmsConfig, own: OwnMachine): Promise<readonly Trial[]> {
  const made = await own.made.catch(() => null);
  if (made === null) return [];
  const variant = teeVariantOf(made.platform);
  const ofProject = ownProjectProblem(made.platform, config);
  if (ofProject !== null)
    return [{ subject: 'own platform', tried: PLATFORM_NAMES[variant], status: 'warning', says: ofProject }];
  const problem = ownGateProblem(variant, config);
  if (problem === null) return [];
  const mustJoin = config.join.length > 0 && !(await hasStoredKeys(config));
  const stillServes = !config.enforceSelfAuthorization && !mustJoin;
  return [{ subject: 'own platform', tried: PLATFORM_NAMES[variant], ...fault(problem, { stillServes }) }];
}
