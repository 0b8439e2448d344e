// The steps that both kinds of SVID share.
import type { VerifiedAttestation } from '../../attestation/evidence/verified.ts';
import { withContext } from '../../lib/errors/with-context.ts';
import { admit, type Admission } from '../admission/admit.ts';
import type { CurrentRoot } from '../authorization/app-authorizer.ts';
import {
  assertOfMachine,
  type SignCertificateDependencies,
  type SignCertificateRequest,
} from '../release/sign-certificate.ts';
import type { IdentityBundle, TrustDomain } from './trust-domain.ts';

export interface IdentityRequest extends Omit<
  SignCertificateRequest,
  'apiVersion' | 'csr' | 'signature' | 'shownRoot'
> {
  readonly challenge: Uint8Array;
  /** Versioned. */
  readonly attestation: Uint8Array;
}

export interface SvidDependencies extends Omit<SignCertificateDependencies, 'reserved'> {
  readonly trustDomain: TrustDomain;
  /** The registered roots, by the latest answer of the policy. */
  readonly registry: () => CurrentRoot | undefined;
  readonly random: (length: number) => Uint8Array;
}

/** GetIdentityBundle. A replica that missed a rotation fails its own check, so it publishes no retired CA. */
export async function identityBundle(dependencies: SvidDependencies): Promise<IdentityBundle> {
  const { self, trustDomain, keyring, clock, registry } = dependencies;
  await self.checkRecent();
  return trustDomain.bundle(keyring, clock(), registry());
}

/**
 * Verifies the evidence in a request, and admits its machine as for a certificate.
 * @param wanted the report data that the evidence must have, and the audiences of a token
 * @throws as `signCertificate`
 */
export async function admitForIdentity(
  request: IdentityRequest,
  { reportData, audiences }: { readonly reportData: Uint8Array; readonly audiences?: readonly string[] },
  { self, verifier, rules }: SvidDependencies,
): Promise<{ readonly verified: VerifiedAttestation; readonly admission: Admission }> {
  const { attestation, sender, boundMachine, vmConfig, launchTicket, gpuBootRecord, trustedRoot, proof } = request;
  const verified = await verifier
    .verify({ evidence: { kind: 'versioned', attestation }, reportData, sender })
    .catch((error: unknown) => {
      throw withContext(error, 'Quote verification failed');
    });
  request.identified?.(verified);
  // Only now, so that callers without evidence cause no question to the policy.
  await self.check();
  assertOfMachine(verified, boundMachine);
  const sessionBound = boundMachine !== null;
  const presented = { verified, vmConfig, launchTicket, gpuBootRecord, audiences, sessionBound, boundMachine };
  return {
    verified,
    admission: await admit({ ...presented, trustedRoot, proof, view: 'boot-time', operation: 'app_get_cert' }, rules),
  };
}

export function spiffeIdOf({ bootInfo }: Admission, trustDomain: string): string {
  return `spiffe://${trustDomain}/app/${bootInfo.appId}`;
}
