import { encodePem } from '../../lib/encoding/pem.ts';
import { ServiceError } from '../../lib/errors/service-error.ts';
import type { Ending } from '../../lib/x509/ending.ts';
import type { AppKeys } from '../../client/app-keys.ts';
import { type EpochKeys, proverOf } from '../epoch-keys.ts';
import { type IdentitySource, noIdentity, WorkloadIdentity } from '../identity/workload-identity.ts';
import { createKmsSvidIssuer } from '../identity/kms-svid-issuer.ts';
import { createKmsTokenIssuer } from '../identity/kms-token-issuer.ts';
import { IdentityFiles } from '../identity/identity-files.ts';
import { TokenCache } from '../identity/token-cache.ts';
import { TokenFile } from '../identity/token-file.ts';
import { SYSTEM_TIMING } from '../../lib/async/timing.ts';
import { type KeyInputs, kmsVmConfig, replicasOf } from './agent-keys.ts';

export const IDENTITY_NEEDS_KMS = 'a SPIFFE identity comes from a KMS, and the keys of this application do not';

/** Longest pauses after a failure to get a token. A caller should not hear an old refusal; a file is renewed for ever. */
const PAUSE_MS = { calls: 1_000, files: 20_000 };

export interface AgentIdentity extends IdentitySource {
  /** Resolves when each token file has been written, or has failed, once. */
  readonly tried: Promise<unknown>;
  /** Of the latest SVID, also after its end; null before the first. */
  svidEnding(): Ending | null;
  close(): Promise<void>;
}

/**
 * The SPIFFE identity of an instance with these keys.
 * @param shown receives the certificate (PEM), for the metric of its expiry
 */
export function identityFor(keys: AppKeys & EpochKeys, inputs: KeyInputs, shown: Map<string, string>): AgentIdentity {
  const { config, evidence, random, clock, log } = inputs;
  const { directory, tokens } = config.identity;
  if (keys.keyProvider.kind !== 'kms') {
    if (directory !== null) log.warn({}, `identity.directory: ${IDENTITY_NEEDS_KMS}`);
    if (tokens.length > 0) log.warn({}, `identity.tokens: ${IDENTITY_NEEDS_KMS}`);
    const none = noIdentity(() => new ServiceError('UNSUPPORTED_PLATFORM', IDENTITY_NEEDS_KMS));
    return { ...none, tried: Promise.resolve(), svidEnding: () => null, close: async () => {} };
  }
  const readers = config.core.platform === 'agent' ? 'everybody' : 'owner';
  const files = directory === null ? null : new IdentityFiles(directory, readers);
  const kms = {
    replicas: replicasOf(keys, inputs, 'a KMS gave no identity'),
    evidence,
    prove: proverOf(keys),
    vmConfig: kmsVmConfig(inputs),
  };
  const common = { timing: SYSTEM_TIMING, clock, log };
  let svidEnding: Ending | null = null;
  const x509 = new WorkloadIdentity({
    ...common,
    issuer: createKmsSvidIssuer({ ...kms, random }),
    async store(bundle, svid) {
      if (svid !== null) {
        shown.set('svid', encodePem('CERTIFICATE', svid.certificate));
        svidEnding = { kind: 'svid', of: '', end: svid.notAfter, lifetime: svid.notAfter - svid.bundle.timestamp };
      }
      await files?.update(bundle, svid);
    },
  });
  if (files !== null) x509.start();

  const closing = new AbortController();
  const issuer = createKmsTokenIssuer({ ...kms, clock, signal: closing.signal });
  // A cache of their own, so that callers cannot push the files' tokens out.
  const getToken = new TokenCache({ ...common, issuer, longestPauseMs: PAUSE_MS.files }).get;
  const tokenFiles = tokens.map((wanted) => new TokenFile(wanted, { ...common, getToken, readers }));
  const tried = Promise.all(tokenFiles.map((file) => file.update()));
  const kept = tried.then(() => Promise.all(tokenFiles.map((file) => file.keep(closing.signal))));
  return {
    credentials: (signal) => x509.credentials(signal),
    bundles: (signal) => x509.bundles(signal),
    assertRenewed: () => x509.assertRenewed(),
    renewalFailure: () => x509.renewalFailure(),
    now: () => x509.now(),
    getToken: new TokenCache({ ...common, issuer, longestPauseMs: PAUSE_MS.calls }).get,
    tried,
    svidEnding: () => svidEnding,
    async close() {
      closing.abort();
      await Promise.all([x509.close(), kept]);
    },
  };
}
