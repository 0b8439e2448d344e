// The certificates of a policy service and of its database. `@peculiar/x509` is loaded only through this file.
// oxlint-disable-next-line import/no-unassigned-import -- `@peculiar/x509` needs `Reflect` to have it
import 'reflect-metadata';
import { createPublicKey, generateKeyPairSync, type KeyObject } from 'node:crypto';
import { isIP } from 'node:net';
import * as x509 from '@peculiar/x509';

export interface Authority {
  /** PEM. */
  readonly cert: string;
  /** On the curve P-256. */
  readonly key: KeyObject;
}

export const DAYS = { server: 397, ca: 3650, 'spare-ca': 7300 } as const;
export const DAY_MS = 86_400_000;
/** A certificate begins this early, since a server's clock may be behind that of the workstation. */
const SKEW_MS = 3_600_000;

export const newKey = (): KeyObject => generateKeyPairSync('ec', { namedCurve: 'P-256' }).privateKey;
export const keyPem = (key: KeyObject): string => String(key.export({ type: 'pkcs8', format: 'pem' }));

/** @returns PEM */
export function certifyAuthority(kind: 'ca' | 'spare-ca', key: KeyObject, now: Date): Promise<string> {
  const subject = `CN=dstack policy ${kind}`;
  return certify({ subject, key, days: DAYS[kind], now }, { name: subject, key }, [
    new x509.BasicConstraintsExtension(true, 0, true),
    new x509.KeyUsagesExtension(x509.KeyUsageFlags.keyCertSign, true),
  ]);
}

/** @param names DNS names and IP addresses @returns PEM */
export function certifyServer(names: readonly string[], key: KeyObject, ca: Authority, now: Date): Promise<string> {
  const issuer = new x509.X509Certificate(ca.cert);
  const keyId = issuer.getExtension(x509.SubjectKeyIdentifierExtension)?.keyId;
  const server = { subject: 'CN=dstack policy server', key, days: DAYS.server, now };
  return certify(server, { name: issuer.subjectName, key: ca.key }, [
    new x509.SubjectAlternativeNameExtension(names.map((value) => ({ type: isIP(value) ? 'ip' : 'dns', value }))),
    new x509.BasicConstraintsExtension(false, undefined, true),
    new x509.ExtendedKeyUsageExtension([x509.ExtendedKeyUsage.serverAuth]),
    ...(keyId === undefined ? [] : [new x509.AuthorityKeyIdentifierExtension(keyId)]),
  ]);
}

/** The DNS names and IP addresses of a certificate in PEM. */
export function namesIn(cert: string): string[] {
  const names = new x509.X509Certificate(cert).getExtension(x509.SubjectAlternativeNameExtension)?.names.items ?? [];
  return names.filter(({ type }) => type === 'dns' || type === 'ip').map(({ value }) => value);
}

async function certify(
  { subject, key, days, now }: { subject: string; key: KeyObject; days: number; now: Date },
  issuer: { name: string | x509.Name; key: KeyObject },
  extensions: readonly x509.Extension[],
): Promise<string> {
  const publicKey = new x509.PublicKey(Uint8Array.from(createPublicKey(key).export({ type: 'spki', format: 'der' })));
  const certificate = await x509.X509CertificateGenerator.create({
    subject,
    issuer: issuer.name,
    publicKey,
    signingKey: issuer.key.toCryptoKey({ name: 'ECDSA', namedCurve: 'P-256' }, false, ['sign']),
    signingAlgorithm: { name: 'ECDSA', hash: 'SHA-256' },
    notBefore: new Date(now.getTime() - SKEW_MS),
    notAfter: new Date(now.getTime() + days * DAY_MS),
    extensions: [...extensions, await x509.SubjectKeyIdentifierExtension.create(publicKey)],
  });
  return `${certificate.toString('pem')}\n`;
}
