// The releasing methods as functions, without a listener and without the cost of a quote.
import { randomBytes } from 'node:crypto';
import type { AttestationVerifier } from '../../../src/attestation/evidence/attestation-verifier.ts';
import { isSent } from '../../../src/attestation/ra-tls/sent-evidence.ts';
import type { Authorization } from '../../../src/kms/authorization/app-authorizer.ts';
import { ReservedNames } from '../../../src/kms/release/certificate-names.ts';
import type { KmsDependencies } from '../../../src/kms/handlers/kms.ts';
import { Handover } from '../../../src/kms/release/handover.ts';
import { issueJwtSvid, type JwtSvidRequest } from '../../../src/kms/identity/issue-jwt-svid.ts';
import { issueSvid, type SvidRequest } from '../../../src/kms/identity/issue-svid.ts';
import { TrustDomain } from '../../../src/kms/identity/trust-domain.ts';
import { Keyring } from '../../../src/kms/keys/keyring.ts';
import { type AppKeyRequest, releaseAppKey } from '../../../src/kms/release/release-app-key.ts';
import { type KmsKeyRequest, releaseKmsKeys } from '../../../src/kms/release/release-kms-keys.ts';
import type { Release } from '../../../src/kms/release/release-log.ts';
import { type NamedKeyRequest, releaseNamedKey } from '../../../src/kms/release/release-named-key.ts';
import { NO_SELF_AUTHORIZATION } from '../../../src/kms/self/self-authorization.ts';
import { signCertificate, type SignCertificateRequest } from '../../../src/kms/release/sign-certificate.ts';
import { tokenReportData } from '../../../src/lib/crypto/jwt-svid.ts';
import { certificateReportData } from '../../../src/lib/crypto/report-data.ts';
import { svidReportData } from '../../../src/lib/crypto/svid-report-data.ts';
import { equalBytes } from '../../../src/lib/encoding/bytes.ts';
import { VerificationError } from '../../../src/lib/errors/verification-error.ts';
import { type CsrConfig, signCsr } from '../../../src/lib/x509/csr.ts';
import { NOW } from '../development-kms.ts';
import { rulesOf, tdx, verified } from './callers.ts';
import { rootOf, rootsOf } from './held-roots.ts';

export const machine = await verified(tdx());
export const callerKey = rootOf('K').tmpCaKey;
export const keyring = new Keyring(rootsOf('AB'), 1);
export const trustDomain = new TrustDomain({
  issuer: 'https://issuer.test',
  tokenLifetime: 100,
  trustDomain: 'fleet.test',
  svidLifetime: 3600,
});

export const CSR: CsrConfig = {
  organization: null,
  subject: 'app',
  subjectAltNames: [],
  serverAuth: true,
  clientAuth: false,
  withAttestation: false,
  withAppInfo: false,
  notBefore: null,
  notAfter: null,
};

/** Evidence in a request is written as its report data alone. */
export const verifier: AttestationVerifier = {
  async verify(sent) {
    const { evidence, reportData } = isSent(sent) ? sent : { evidence: null, reportData: machine.reportData };
    if (evidence?.kind === 'versioned' && equalBytes(evidence.attestation, reportData)) return machine;
    throw new VerificationError('REPORT_DATA_MISMATCH', 'report data mismatch');
  },
};

const origin = { vmConfig: '', launchTicket: '', boundMachine: null, sender: '', peer: 'tcp:192.0.2.1:1' };
const { challenge: fresh } = trustDomain.bundle(keyring, NOW);

/** A KMS whose policy allows `machine` with `decision`. Each method takes the changes to a valid request. */
export function releasing(decision: Partial<Authorization> = {}, changes: Partial<KmsDependencies['release']> = {}) {
  const { rules } = rulesOf({});
  const recorded: Release[] = [];
  const authorize = async () => ({ gatewayAppId: '', ...decision });
  const dependencies: KmsDependencies['release'] = {
    self: NO_SELF_AUTHORIZATION,
    rules: {
      ...rules,
      authorizer: { ...rules.authorizer, development: false, authorizeApp: authorize, authorizeKms: authorize },
    },
    keyring,
    verifier,
    trustDomain,
    names: { exists: async (_appId, name) => name !== 'undeclared' },
    reserved: new ReservedNames(['kms.example.com']),
    handover: new Handover('insecure-always', () => 0, true),
    tmpCaKey: callerKey,
    registry: () => undefined,
    clock: () => NOW,
    random: randomBytes,
    releases: { append: async (release) => void recorded.push(release) },
    ...changes,
  };
  const attested = { ...origin, verified: machine };
  return {
    recorded,
    dependencies,
    GetAppKey: (more: Partial<AppKeyRequest> = {}) =>
      releaseAppKey({ ...attested, apiVersion: 1, ...more }, dependencies),
    GetKey: (more: Partial<NamedKeyRequest> = {}) => releaseNamedKey({ ...attested, name: 'a', ...more }, dependencies),
    GetKmsKey(more: Partial<KmsKeyRequest> = {}) {
      const asked = { listener: 'rpc', sessionBound: true, rootEpochHash: '', knowsLeakMark: true } as const;
      return releaseKmsKeys({ ...attested, ...asked, ...more }, dependencies);
    },
    SignCert(more: Partial<SignCertificateRequest> = {}, config: Partial<CsrConfig> = {}) {
      const signed = signCsr(callerKey, { ...CSR, ...config }, certificateReportData(callerKey.spki));
      return signCertificate({ ...origin, apiVersion: 2, ...signed, ...more }, dependencies).then(
        ({ certificateChain }) => certificateChain,
      );
    },
    IssueSvid({ challenge = fresh, ...more }: Partial<SvidRequest> = {}) {
      const attestation = svidReportData(callerKey.spki, challenge);
      const proof = { publicKey: callerKey.spki, challenge, attestation, signature: callerKey.sign(attestation) };
      return issueSvid({ ...origin, ...proof, ...more }, dependencies);
    },
    IssueJwtSvid({ challenge = fresh, audiences = ['a'], ...more }: Partial<JwtSvidRequest> = {}) {
      const attestation = tokenReportData(challenge, audiences);
      return issueJwtSvid({ ...origin, challenge, audiences, attestation, ...more }, dependencies);
    },
  };
}
