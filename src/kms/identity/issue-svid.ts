import { KeyMaterialError } from '../../lib/crypto/key-error.js';
import { verifyP256 } from '../../lib/crypto/p256.js';
import { sha256 } from '../../lib/crypto/sha256.js';
import { svidReportData } from '../../lib/crypto/svid-report-data.js';
import { hex } from '../../lib/encoding/hex.js';
import { invalidArgument } from '../../lib/errors/service-error.js';
import { withContext } from '../../lib/errors/with-context.js';
import { svidCertificate, type SvidToIssue } from '../../lib/x509/svid.js';
import { admit, type Admission } from '../admit.js';
import type { CurrentRoot } from '../app-authorizer.js';
import type { IssuedCertificate } from '../release-log.js';
import { assertOfMachine, type SignCertificateDependencies, type SignCertificateRequest } from '../sign-certificate.js';
import { checkChallenge } from './challenge.js';
import type { IdentityBundle, TrustDomain } from './trust-domain.js';

/** Seconds for peers whose clocks are behind. */
const BACKDATED = 60;

export interface SvidRequest extends Omit<SignCertificateRequest, 'apiVersion' | 'csr' | 'signature'> {
  /** SubjectPublicKeyInfo of a P-256 key, DER. */
  readonly publicKey: Uint8Array;
  readonly challenge: Uint8Array;
  /** Versioned, over `svidReportData`. */
  readonly attestation: Uint8Array;
  /** By that key over the report data, DER. */
  readonly signature: Uint8Array;
}

export interface SvidDependencies extends Omit<SignCertificateDependencies, 'reserved'> {
  readonly trustDomain: TrustDomain;
  /** The registered roots, by the latest answer of the policy. */
  readonly registry: () => CurrentRoot | undefined;
  readonly random: (length: number) => Uint8Array;
}

export interface IssuedSvid {
  readonly spiffeId: string;
  /** DER. */
  readonly certificate: Uint8Array;
  readonly bundle: IdentityBundle;
}

/** GetIdentityBundle. A replica that missed a rotation fails its own check, so it publishes no retired CA. */
export async function identityBundle(dependencies: SvidDependencies): Promise<IdentityBundle> {
  const { self, trustDomain, keyring, clock, registry } = dependencies;
  await self.checkRecent();
  return trustDomain.bundle(keyring, clock(), registry());
}

/**
 * IssueSvid (spec/identity.md section 2). The requester chooses the key and nothing else.
 * @throws ServiceError INVALID_ARGUMENT (key, signature), UNAUTHORIZED (challenge); otherwise as `signCertificate`
 */
export async function issueSvid(request: SvidRequest, dependencies: SvidDependencies): Promise<IssuedSvid> {
  const { self, verifier, rules, keyring, trustDomain, clock, random, releases } = dependencies;
  const { publicKey: spki, challenge, attestation, sender, boundMachine } = request;
  const challenged = checkChallenge(trustDomain.authority(keyring).challengeKey, challenge, clock());
  const reportData = svidReportData(spki, challenge);
  checkPossession(request, reportData);
  const verified = await verifier
    .verify({ evidence: { kind: 'versioned', attestation }, reportData, sender })
    .catch((error: unknown) => {
      throw withContext(error, 'Quote verification failed');
    });
  request.identified?.(verified);
  // Only now, so that callers without evidence cause no question to the policy.
  await self.check();
  assertOfMachine(verified, boundMachine);
  const { vmConfig, launchTicket, gpuBootRecord } = request;
  const presented = { verified, vmConfig, launchTicket, gpuBootRecord, sessionBound: boundMachine !== null };
  const admission = await admit({ ...presented, view: 'boot-time', operation: 'app_get_cert' }, rules);

  const now = Math.floor(clock());
  const bundle = trustDomain.bundle(keyring, now, dependencies.registry());
  const svid = {
    ...namesOf(admission, bundle.trustDomain),
    spki,
    // The first byte keeps the number positive, and its length fixed.
    serial: Uint8Array.of(1, ...random(16)),
    validity: { notBefore: Math.min(now, challenged) - BACKDATED, notAfter: now + bundle.svidLifetime },
  };
  const certificate = svidCertificate(svid, trustDomain.authority(keyring).ca);
  const record = recordOf(svid, admission);
  await releases.append({ method: 'IssueSvid', peer: request.peer, verified, admission, certificate: record });
  return { spiffeId: svid.spiffeId, certificate, bundle };
}

function checkPossession({ publicKey, signature }: SvidRequest, reportData: Uint8Array): void {
  try {
    if (verifyP256(publicKey, reportData, signature)) return;
  } catch (error) {
    if (!(error instanceof KeyMaterialError)) throw error;
    throw invalidArgument('public_key must be the SubjectPublicKeyInfo of an uncompressed P-256 key');
  }
  throw invalidArgument('signature is not that of public_key over the report data');
}

function namesOf({ bootInfo: { appId, composeHash }, identityNames = [] }: Admission, trustDomain: string) {
  return {
    appId,
    composeHash,
    spiffeId: `spiffe://${trustDomain}/app/${appId}`,
    dnsNames: [`${appId}.app.${trustDomain}`, ...identityNames],
  };
}

function recordOf(svid: SvidToIssue, { bootInfo }: Admission): IssuedCertificate {
  return {
    appId: svid.appId,
    instanceId: bootInfo.instanceId,
    subject: svid.appId,
    names: [svid.spiffeId, ...svid.dnsNames],
    usages: ['serverAuth', 'clientAuth'],
    publicKey: hex(sha256(svid.spki)),
    serial: hex(svid.serial),
    validity: svid.validity,
  };
}
