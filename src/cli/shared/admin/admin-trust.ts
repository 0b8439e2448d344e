import { X509Certificate } from 'node:crypto';
import { readFileSync } from 'node:fs';
import { checkServerIdentity, getCACertificates, type PeerCertificate } from 'node:tls';
import { isLoopbackUrl } from '../../../lib/encoding/loopback.ts';
import { messageChain } from '../../../lib/errors/base.ts';
import { CommandError } from '../../../lib/errors/command-error.ts';
import { readPath } from '../../../lib/files/path.ts';
import type { ServerAuthority } from '../../../http/client/unpooled.ts';
import { decodeText } from '../../../lib/encoding/text.ts';
import { parseCertificate } from '../../../lib/x509/certificate.ts';
import { readSpecialUsage, SPECIAL_USAGE } from '../../../lib/x509/dstack-extensions.ts';
import { certificatePem } from '../../../lib/x509/pem.ts';

/**
 * Chooses the CAs that authenticate an admin port; null where its certificate is not verified.
 * @param rootCa file of `--root-ca`
 * @throws CommandError USAGE when a secret would go to a server that cannot be authenticated
 */
export function adminAuthority(
  url: URL,
  rootCa: string | null,
  hasSecret: boolean,
  warn?: (text: string) => void,
): ServerAuthority | null {
  if (url.protocol === 'https:') {
    if (rootCa !== null) return givenAuthority(rootCa, warn);
    return hasSecret
      ? { ca: [...getCACertificates('default'), ...getCACertificates('system')], checkServerIdentity }
      : null;
  }
  if (rootCa !== null) throw new CommandError('USAGE', '--root-ca needs an https address in --admin');
  if (!hasSecret || isLoopbackUrl(url)) return null;
  throw new CommandError(
    'USAGE',
    `no secret is sent to ${url.origin}, since plain http cannot tell who answers: use https (core.admin.tls), or an SSH tunnel to localhost`,
  );
}

function givenAuthority(file: string, warn?: (text: string) => void): ServerAuthority {
  const pem = readCa(file);
  const onKms = (leaf: X509Certificate): void => {
    const given = pem.match(/-----BEGIN CERTIFICATE-----[^-]+-----END CERTIFICATE-----/g) ?? [];
    if (given.some((ca) => leaf.verify(new X509Certificate(ca).publicKey))) return;
    warn?.(
      `warning: ${file} is a retired root, and this KMS was authenticated through a link certificate. Whoever has that root can pose as this KMS: give --root-ca the current one`,
    );
  };
  return { ca: [pem], checkServerIdentity: (host, certificate) => checkUnderGivenCa(host, certificate, onKms) };
}

/**
 * The root of a KMS also certifies applications, under names that they choose. So of its certificates only those of a KMS
 * count, and those under any name: replicas are administered by their own addresses.
 */
function checkUnderGivenCa(
  host: string,
  certificate: PeerCertificate,
  onKms: (leaf: X509Certificate) => void,
): Error | undefined {
  try {
    const usage = readSpecialUsage(parseCertificate(certificate.raw));
    if (usage === null) return checkServerIdentity(host, certificate);
    if (usage !== SPECIAL_USAGE.kmsRpc) return new Error('its certificate is that of an application');
    // Given DER, Node would take the first PEM inside it, which is in the quote.
    onKms(new X509Certificate(certificatePem(certificate.raw)));
    return undefined;
  } catch (cause) {
    return new Error('its certificate cannot be read', { cause });
  }
}

function readCa(file: string): string {
  try {
    const pem = decodeText(readFileSync(readPath(file)));
    // TLS passes over a file without certificates in silence.
    void new X509Certificate(pem);
    return pem;
  } catch (error) {
    throw new CommandError('USAGE', `--root-ca: ${file} is no CA certificate in PEM: ${messageChain(error)}`);
  }
}
