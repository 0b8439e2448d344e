import { X509Certificate } from 'node:crypto';
import { type CertificateSourceKind, isRevocationList } from '../../attestation/certificate-fetcher.ts';
import type { CollateralRequest, QuoteCollateral } from '../../attestation/collateral.ts';
import { parseQeIdentity } from '../../attestation/dcap/qe-identity.ts';
import { parseTcbInfo } from '../../attestation/dcap/tcb-info.ts';
import { hex } from '../../lib/encoding/hex.ts';
import type { StoredResponse } from '../../verifier/collateral/certificate-store.ts';
import { certificateIn } from '../../verifier/collateral/certificate-validity.ts';
import { parseCrl, type RevocationList } from '../../lib/x509/crl.ts';
import { certificatePem, parsePemChain } from '../../lib/x509/pem.ts';
import { printable } from '../../lib/encoding/printable.ts';

const DAY = 86_400;
const MAX_CHAIN = 8;

/**
 * Describes collateral for people: platform, issuer, validity, edition, and days left.
 * @param now unix seconds
 * @throws VerificationError for a part that cannot be read
 */
export function describeCollateral(
  collateral: QuoteCollateral,
  { tee, fmspc, ca }: CollateralRequest,
  now: number,
): readonly string[] {
  const tcbInfo = parseTcbInfo(collateral.tcbInfo);
  const qeIdentity = parseQeIdentity(collateral.qeIdentity);
  const edition = (number: number): string => `evaluation data number ${number}, `;
  return [
    `${tee.toUpperCase()} collateral for FMSPC ${hex(fmspc).toUpperCase()}, ${ca} CA`,
    `  TCB info: version ${tcbInfo.version}, ${edition(tcbInfo.tcbEvaluationDataNumber)}${period(tcbInfo.issueDate, tcbInfo.nextUpdate, now)}`,
    `    issuer: ${issuerOf(collateral.tcbInfoIssuerChain)}`,
    `  QE identity: ${printable(qeIdentity.id)} version ${qeIdentity.version}, ${edition(qeIdentity.tcbEvaluationDataNumber)}${period(qeIdentity.issueDate, qeIdentity.nextUpdate, now)}`,
    `    issuer: ${issuerOf(collateral.qeIdentityIssuerChain)}`,
    `  PCK CRL: ${describeList(parseCrl(collateral.pckCrl), now)}`,
    `    issuer: ${issuerOf(collateral.pckCrlIssuerChain)}`,
    `  root CRL: ${describeList(parseCrl(collateral.rootCaCrl), now)}`,
  ];
}

/**
 * Describes a certificate or revocation list: URL, subject, issuer and validity.
 * @throws VerificationError for one that cannot be read
 */
export function describePublished({ url, kind, body }: StoredResponse, now: number): readonly string[] {
  const from = `${NAMES[kind]} ${printable(url)}`;
  if (isRevocationList(kind)) return [from, `  ${describeList(parseCrl(body), now)}`];
  const { raw, notBefore, notAfter } = certificateIn(body, kind);
  const { subject, issuer } = new X509Certificate(certificatePem(raw));
  return [
    from,
    `  subject: ${nameOf(subject)}`,
    `  issuer: ${nameOf(issuer)}`,
    `  valid from ${dateText(notBefore)} until ${dateText(notAfter)}, ${timeLeft(notAfter, now)}`,
  ];
}

const NAMES: Readonly<Record<CertificateSourceKind, string>> = {
  certificate: 'Certificate',
  crl: 'Revocation list',
  'amd-chain': 'AMD intermediate certificate',
  'amd-vcek': 'AMD chip certificate',
  'amd-crl': 'AMD revocation list',
};

/** Unix seconds as a readable date. */
export function dateText(unixSeconds: number): string {
  const date = new Date(unixSeconds * 1000);
  return Number.isNaN(date.getTime()) ? 'never' : date.toISOString().replace('.000Z', 'Z');
}

function describeList({ number, revokedSerials, thisUpdate, nextUpdate }: RevocationList, now: number): string {
  return `number ${number ?? 'none'}, ${revokedSerials.size} revoked, ${period(thisUpdate, nextUpdate, now)}`;
}

function period(issueDate: number, nextUpdate: number, now: number): string {
  return `issued ${dateText(issueDate)}, next update ${dateText(nextUpdate)}, ${timeLeft(nextUpdate, now)}`;
}

function timeLeft(end: number, now: number): string {
  const days = Math.floor((end - now) / DAY);
  return now > end ? 'expired' : `${days} day${days === 1 ? '' : 's'} left`;
}

/** Name of the first certificate in the chain, which made the signature. */
function issuerOf(pem: string): string {
  const [leaf] = parsePemChain(pem, MAX_CHAIN);
  return leaf === undefined ? 'unknown' : nameOf(new X509Certificate(certificatePem(leaf)).subject);
}

/** A distinguished name as node gives it, on one line. */
function nameOf(name: string): string {
  return printable(name.split('\n').toReversed().join(', '));
}
