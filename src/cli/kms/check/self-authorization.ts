import type { KmsConfig } from '../../../kms/config/kms-config.ts';
import type { ServedRecord } from '../../../kms/keys/stored-epochs.ts';
import { OwnVerdict } from '../../../kms/self/own-verdict.ts';
import { policyProblem } from '../../../kms/status/checks.ts';
import { releaseGatesOf } from '../../../kms/authorization/release-gate.ts';
import { createSelfAuthorization, NO_SELF_AUTHORIZATION } from '../../../kms/self/self-authorization.ts';
import { servedBefore } from '../../../app/kms/served-before.ts';
import type { OwnMachine } from './evidence.ts';
import { hasStoredKeys } from './key-directory.ts';
import { openPolicy } from './policy.ts';
import { storedRoots } from './registered-roots.ts';
import { outcomeOf, type Trial, trial } from './trial.ts';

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
