import type { KmsConfig } from '../../../kms/config/kms-config.js';
import type { ServedRecord } from '../../../kms/keys/stored-epochs.js';
import { OwnVerdict } from '../../../kms/self/own-verdict.js';
import { policyProblem } from '../../../kms/status/checks.js';
import { releaseGatesOf } from '../../../kms/authorization/release-gate.js';
import { createSelfAuthorization, NO_SELF_AUTHORIZATION } from '../../../kms/self/self-authorization.js';
import { servedBefore } from '../../../app/kms/served-before.js';
import type { OwnMachine } from './evidence.js';
import { hasStoredKeys } from './key-directory.js';
import { openPolicy } from './policy.js';
import { storedRoots } from './registered-roots.js';
import { outcomeOf, type Trial, trial } from './trial.js';

/** Runs the readiness check by which a KMS decides whether it may serve. */
export function trySelfAuthorization(config: KmsConfig, own: OwnMachine): Promise<Trial> {
  return trial('self-authorization', '', async () => {
    // The row of the key directory says why a record cannot be read.
    const policy = openPolicy(config, await storedRecord(config).catch(() => undefined));
    try {
      if (!config.enforceSelfAuthorization)
        return outcomeOf(
          await policyProblem({ config, policy }, NO_SELF_AUTHORIZATION),
          'is off, and the policy answers',
        );
      const { authorizer } = policy;
      const verdict = new OwnVerdict({
        evidence: { attest: () => own.made },
        verifier: { verify: async () => (await own.checked).verified },
        appraisal: config.appraisal,
        authorizer,
        clock: () => Date.now() / 1000,
        maxAgeSeconds: config.callerEvidenceMaxAgeSeconds,
      });
      const self = createSelfAuthorization({ ...releaseGatesOf(config), verdict, authorizer });
      return outcomeOf(await policyProblem({ config, policy }, self), 'the policy allows this KMS to serve');
    } finally {
      policy.close();
    }
  });
}

async function storedRecord(config: KmsConfig): Promise<ServedRecord | undefined> {
  if (!(await hasStoredKeys(config))) return undefined;
  return (await servedBefore(config, await storedRoots(config), () => undefined)).record;
}
