import type { AppAuthorizer } from '../../../src/kms/authorization/app-authorizer.ts';
import type { ReleasePolicy } from '../../../src/kms/epochs/release-policy.ts';
import { Keyring } from '../../../src/kms/keys/keyring.ts';
import { generateRootKeys } from '../../../src/kms/roots/generate-keys.ts';
import { randomBytes } from 'node:crypto';

const keyring = new Keyring([generateRootKeys(randomBytes, 1_800_000_000)], 0);

/** Lets a policy decide releases without the guards of rotation, for tests of the other checks. */
export function unguarded(policy: AppAuthorizer): ReleasePolicy {
  return { ...policy, grantRules: { keyring, served: { oldestRootEpoch: 0 }, isOwn: () => false } };
}
