import { createPrivateKey, X509Certificate } from 'node:crypto';
import { createSecureContext, type SecureContext, type SecureContextOptions } from 'node:tls';
import { DstackError } from './dstack-error.ts';

/** A bundle has one CA for each root epoch that is current, pending or just retired. */
const MAX_CERTIFICATES = 64;
const APPLICATION = /^spiffe:\/\/([^/]+)\/app\/([0-9a-f]{40})$/;

/** What a certificate says about its application. */
export interface Identity {
  readonly spiffeId: string;
  readonly trustDomain: string;
  readonly appId: string;
  readonly composeHash: string | undefined;
  /** Unix milliseconds. */
  readonly notBefore: number;
  readonly notAfter: number;
}

/** The certificate of this application, with its key and the CAs of its trust domain. */
export interface Svid extends Identity {
  readonly authorities: readonly X509Certificate[];
  readonly context: SecureContext;
  /** What `context` was made of. It is a function so that no log of this object shows the private key. */
  contextOptions(): SecureContextOptions;
}

/** null unless the certificate has exactly one URI, which is the SPIFFE ID of an application. It verifies nothing. */
export function identityIn(certificate: X509Certificate): Identity | null {
  // Node quotes a name that has a comma, and escapes the comma.
  const uris = (certificate.subjectAltName ?? '').split(', ').filter((name) => name.startsWith('URI:'));
  const [spiffeId, trustDomain, appId] = APPLICATION.exec(uris[0]?.slice('URI:'.length) ?? '') ?? [];
  if (uris.length !== 1 || certificate.ca || !spiffeId || !trustDomain || !appId) return null;
  const [notBefore, notAfter] = [Date.parse(certificate.validFrom), Date.parse(certificate.validTo)];
  // Node gives each part of the subject a line, and escapes line breaks in a value.
  const composeHash = /^OU=([0-9a-f]{64})$/m.exec(certificate.subject)?.[1];
  return notBefore < notAfter ? { spiffeId, trustDomain, appId, composeHash, notBefore, notAfter } : null;
}

/**
 * @param response an `X509SVIDResponse` in the JSON form of Protocol Buffers
 * @throws DstackError
 */
export function readSvid(response: unknown): Svid {
  const svid: unknown = Object(response).svids?.[0];
  const bytes = (field: string): Buffer => {
    const text: unknown = Object(svid)[field];
    if (typeof text !== 'string' || text === '') throw malformed(`it has no ${field}`);
    return Buffer.from(text, 'base64');
  };
  const [leaf] = certificatesIn(bytes('x509Svid'), 'x509Svid');
  const authorities = certificatesIn(bytes('bundle'), 'bundle');
  const der = bytes('x509SvidKey');
  const identity = leaf && identityIn(leaf);
  if (!identity) throw malformed('its certificate names no application');
  try {
    const key = createPrivateKey({ key: der, format: 'der', type: 'pkcs8' });
    if (!leaf.checkPrivateKey(key)) throw new Error('another key');
    const options: SecureContextOptions = {
      key: key.export({ format: 'pem', type: 'pkcs8' }),
      cert: leaf.toString(),
      // This list replaces the system's CAs, and those of NODE_EXTRA_CA_CERTS.
      ca: authorities.map(String),
      minVersion: 'TLSv1.3',
      maxVersion: 'TLSv1.3',
    };
    return { ...identity, authorities, context: createSecureContext(options), contextOptions: () => options };
  } catch {
    throw malformed('its key and its certificate make no pair for TLS');
  }
}

/** Splits concatenated DER. OpenSSL reads the first certificate of what it gets, and so tells where the next begins. */
function certificatesIn(der: Buffer, field: string): X509Certificate[] {
  const certificates: X509Certificate[] = [];
  for (let rest = der; rest.length > 0;) {
    if (certificates.length === MAX_CERTIFICATES)
      throw malformed(`its ${field} has over ${MAX_CERTIFICATES} certificates`);
    const certificate = firstCertificate(rest);
    if (certificate === null) throw malformed(`its ${field} is no list of certificates in DER`);
    certificates.push(certificate);
    rest = rest.subarray(certificate.raw.length);
  }
  if (certificates.length === 0) throw malformed(`its ${field} has no certificate`);
  return certificates;
}

function firstCertificate(der: Buffer): X509Certificate | null {
  try {
    const certificate = new X509Certificate(der);
    return certificate.raw.equals(der.subarray(0, certificate.raw.length)) ? certificate : null;
  } catch {
    return null;
  }
}

/** It has no cause, since the errors of parsers may quote the key. */
export function malformed(reason: string): DstackError {
  return new DstackError('INVALID_ANSWER', `the guest agent sent a malformed SVID: ${reason}`);
}
