import { X509Certificate } from 'node:crypto';
import { z } from 'zod';
import { decodePem, PemError } from '../../lib/encoding/pem.ts';
import { certificatePem } from '../../lib/x509/pem.ts';

const MAX_CERTIFICATES = 16;

/**
 * `core.auth_api.webhook.ca`: certificates in PEM, as one text. It gives the PEM of each. A measured configuration cannot
 * be mended, and Node passes over what it cannot read, so every block must be a certificate.
 */
export const pinnedCas = z.string().transform((text, context) => {
  const found = certificatesIn(text);
  if (typeof found !== 'string') return found;
  context.addIssue({ code: 'custom', message: found });
  return z.NEVER;
});

/** `ca` of a chain's endpoint. Its operator renews the server's certificate without notice, so that is no pin. */
export const providerCas = pinnedCas.superRefine((pems, context) => {
  for (const [index, pem] of pems.entries()) {
    const problem = authorityProblem(new X509Certificate(pem));
    if (problem !== null) context.addIssue({ code: 'custom', message: `certificate number ${index + 1} ${problem}` });
  }
});

function authorityProblem(certificate: X509Certificate): string | null {
  try {
    certificate.publicKey.export({ type: 'spki', format: 'der' });
  } catch {
    return 'has a key that cannot be read';
  }
  return certificate.ca ? null : "is no CA's, and a server's own changes at each renewal: give that of its root CA";
}

/** @returns the problem as a text that quotes nothing, since a key may have been pasted in */
function certificatesIn(text: string): readonly string[] | string {
  if (text.includes('PRIVATE KEY')) return 'holds a private key, which the host could read: give only certificates';
  if (!text.includes('-----')) return 'must be the text of one or more certificates in PEM, and not the name of a file';
  let pems: readonly string[];
  try {
    pems = decodePem(text, 'CERTIFICATE', MAX_CERTIFICATES).map(certificatePem);
  } catch (error) {
    if (error instanceof PemError) return `is not PEM: ${error.message}`;
    throw error;
  }
  const marks = text.match(/BEGIN |END /g)?.length ?? 0;
  if (marks !== 2 * pems.length) return 'has a block that is damaged or is no certificate';
  const unreadable = pems.findIndex((pem) => !isCertificate(pem));
  return unreadable === -1 ? pems : `has a certificate that cannot be read: number ${unreadable + 1}`;
}

function isCertificate(pem: string): boolean {
  try {
    return new X509Certificate(pem).raw.length > 0;
  } catch {
    return false;
  }
}
