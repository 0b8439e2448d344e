import { KeyMaterialError } from '../../lib/crypto/key-error.ts';
import { verifyP256 } from '../../lib/crypto/p256.ts';
import { sha256 } from '../../lib/crypto/sha256.ts';
import { svidReportData } from '../../lib/crypto/svid-report-data.ts';
import { hex } from '../../lib/encoding/hex.ts';
import { invalidArgument } from '../../lib/errors/service-error.ts';
import { svidCertificate, type SvidToIssue } from '../../lib/x509/svid.ts';
import type { Admission } from '../admission/admit.ts';
import type { IssuedCertificate } from '../release/release-log.ts';
import { admitForIdentity, type IdentityRequest, spiffeIdOf, type SvidDependencies } from './admit-identity.ts';
import { checkChallenge } from './challenge.ts';
import type { IdentityBundle } from './trust-domain.ts';

/** Seconds for peers whose clocks are behind. */
const BACKDATED = 60;

export interface SvidRequest extends IdentityRequest {
  /** SubjectPublicKeyInfo of a P-256 key, DER. */
  readonly publicKey: Uint8Array;
  /** By that key over `svidReportData`, DER. */
  readonly signature: Uint8Array;
}

export interface IssuedSvid {
  readonly spiffeId: string;
  /** DER. */
  readonly certificate: Uint8Array;
  readonly bundle: IdentityBundle;
}

/**
 * IssueSvid (spec/identity.md section 2). The requester chooses the key and nothing else.
 * @throws ServiceError INVALID_ARGUMENT (key, signature), UNAUTHORIZED (challenge); otherwise as `signCertificate`
 */
export async function issueSvid(request: SvidRequest, dependencies: SvidDependencies): Promise<IssuedSvid> {
  const { keyring, trustDomain, clock, random, releases } = dependencies;
  const { publicKey: spki, challenge } = request;
  const challenged = checkChallenge(trustDomain.authority(keyring).challengeKey, challenge, clock());
  const reportData = svidReportData(spki, challenge);
  checkPossession(request, reportData);
  const { verified, admission } = await admitForIdentity(request, { reportData }, dependencies);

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

function namesOf(admission: Admission, trustDomain: string) {
  const {
    bootInfo: { appId, composeHash },
    identityNames = [],
  } = admission;
  return {
    appId,
    composeHash,
    spiffeId: spiffeIdOf(admission, trustDomain),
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
