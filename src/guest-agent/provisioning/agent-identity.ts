import { encodePem } from '../../lib/encoding/pem.js';
import { ServiceError } from '../../lib/errors/service-error.js';
import type { AppKeys } from '../../client/app-keys.js';
import { type IdentitySource, noIdentity, WorkloadIdentity } from '../identity/workload-identity.js';
import { createKmsSvidIssuer } from '../identity/kms-svid-issuer.js';
import { IdentityFiles } from '../identity/identity-files.js';
import { SYSTEM_TIMING } from '../../lib/async/timing.js';
import { type KeyInputs, kmsVmConfig, replicasOf } from './agent-keys.js';

export const IDENTITY_NEEDS_KMS = 'a SPIFFE identity comes from a KMS, and the keys of this application do not';

/**
 * The SPIFFE identity of an instance with these keys.
 * @param shown receives the certificate (PEM), for the metric of its expiry
 */
export function identityFor(
  keys: AppKeys,
  inputs: KeyInputs,
  shown: Map<string, string>,
): IdentitySource & { close(): Promise<void> } {
  const { config, evidence, random, log } = inputs;
  const { directory } = config.identity;
  if (keys.keyProvider.kind !== 'kms') {
    if (directory !== null) log.warn({}, `identity.directory: ${IDENTITY_NEEDS_KMS}`);
    return { ...noIdentity(() => new ServiceError('UNSUPPORTED_PLATFORM', IDENTITY_NEEDS_KMS)), close: async () => {} };
  }
  const files = directory === null ? null : new IdentityFiles(directory);
  const replicas = replicasOf(keys, inputs, 'a KMS gave no identity');
  const identity = new WorkloadIdentity({
    issuer: createKmsSvidIssuer({ replicas, evidence, random, vmConfig: kmsVmConfig(inputs) }),
    async store(bundle, svid) {
      if (svid !== null) shown.set('svid', encodePem('CERTIFICATE', svid.certificate));
      await files?.update(bundle, svid);
    },
    timing: SYSTEM_TIMING,
    clock: inputs.clock,
    log,
  });
  if (files !== null) identity.start();
  return identity;
}
