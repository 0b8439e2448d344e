import { equalBytes } from '../../lib/encoding/bytes.ts';
import { VerificationError } from '../../lib/errors/verification-error.ts';
import { type Certificate, parseCertificate } from '../../lib/x509/certificate.ts';
import { pathConstraintsOf } from '../../lib/x509/path-constraints.ts';
import { publicKeyOf } from '../../lib/x509/path.ts';
import { isSignedBy } from '../../lib/x509/signature.ts';
import { assertWithin } from '../../lib/x509/time-window.ts';
import type { Check } from './verdict.ts';

/**
 * Checks the certificate that carries evidence: validity and signatures, as far up as its chain goes. No root is trusted
 * here, so this finds expired and altered certificates, and says nothing about who issued them.
 * @param chain DER, the carrier first; empty for evidence in another form
 * @param now unix seconds
 */
export function certificateCheck(chain: readonly Uint8Array[], now: number): Omit<Check, 'name'> | null {
  try {
    const [leaf, ...others] = chain.map((der) => parseCertificate(der));
    if (leaf === undefined) return null;
    const isSigned = checkUpwards(leaf, others, 0, now);
    const value = new Date(leaf.notAfter * 1000).toISOString().replace('.000', '');
    return { tier: isSigned ? 'affirming' : 'warning', value, refusal: null };
  } catch (error) {
    if (!(error instanceof VerificationError)) throw error;
    return { tier: 'contraindicated', value: null, refusal: error };
  }
}

/** @returns false when the issuer of `certificate` is not there */
function checkUpwards(certificate: Certificate, others: readonly Certificate[], depth: number, now: number): boolean {
  const subject = depth === 0 ? 'the certificate around the evidence' : `certificate ${depth + 1} of the chain`;
  const { notBefore: from, notAfter: until } = certificate;
  assertWithin({ from, until, early: 'CERTIFICATE_NOT_YET_VALID', late: 'CERTIFICATE_EXPIRED', subject }, now);
  const named = [certificate, ...others].filter(({ subjectRaw }) => equalBytes(subjectRaw, certificate.issuerRaw));
  if (named.length === 0) return false;
  const issuer = named.find((candidate) => isSignedBy(certificate, publicKeyOf(candidate, 'ec-or-rsa')));
  if (issuer === undefined)
    throw new VerificationError('CERTIFICATE_SIGNATURE_INVALID', `${subject} is not signed by its issuer`);
  if (issuer === certificate) return true;
  const { isCa, pathLength } = pathConstraintsOf(issuer);
  if (!isCa) throw new VerificationError('END_ENTITY_USED_AS_CA', `the issuer of ${subject} is not a CA`);
  if (pathLength !== null && depth > pathLength)
    throw new VerificationError('PATH_LENGTH_EXCEEDED', `the issuer of ${subject} allows fewer CAs below it`);
  const rest = others.filter((other) => other !== issuer);
  checkUpwards(issuer, rest, depth + 1, now);
  return true;
}
