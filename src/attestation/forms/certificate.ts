import { DstackError } from '../../lib/errors/base.ts';
import { VerifyInputError } from '../../lib/errors/verify-input-error.ts';
import { parseCertificate } from '../../lib/x509/certificate.ts';
import { parsePemChain } from '../../lib/x509/pem.ts';
import { evidenceInCertificate } from '../ra-tls/sent-evidence.ts';
import type { Evidence } from './evidence.ts';

/** Real chains have two or three. */
const MAX_CERTIFICATES = 16;

/**
 * The evidence in the first certificate of a PEM chain, whose key a server has. A chain may hold other certificates, with
 * evidence of other machines. Text around the certificates is ignored, so the output of `openssl s_client -showcerts` is
 * a chain.
 * @throws VerifyInputError INPUT_UNREADABLE
 */
export function evidenceInPem(pem: string): Evidence {
  const certificates = chainIn(pem);
  return { ...evidenceInDer(certificates[0]), certificates };
}

/** The same for one DER certificate. @throws VerifyInputError INPUT_UNREADABLE */
export function evidenceInDer(der: Uint8Array): Evidence {
  const sent = orUnreadable(() => evidenceInCertificate(der, null));
  if (sent === null)
    throw new VerifyInputError(
      'INPUT_UNREADABLE',
      'the certificate has no evidence in it; GetTlsKey puts some there with usage_ra_tls',
    );
  const { evidence, reportData } = sent;
  const binding = { to: 'certificate key', reportData } as const;
  return evidence.kind === 'versioned'
    ? { kind: 'attestation', bytes: evidence.attestation, log: null, binding, certificates: [der] }
    : {
        kind: 'quote',
        bytes: evidence.quote,
        log: { eventLog: evidence.eventLog, vmConfig: '' },
        binding,
        certificates: [der],
      };
}

/** SubjectPublicKeyInfo (DER) of each certificate. @throws VerifyInputError INPUT_UNREADABLE */
export function publicKeysInPem(pem: string): readonly Uint8Array[] {
  return orUnreadable(() => chainIn(pem).map((der) => parseCertificate(der).spki));
}

function chainIn(pem: string): readonly [Uint8Array, ...Uint8Array[]] {
  return orUnreadable(() => parsePemChain(pem, MAX_CERTIFICATES));
}

function orUnreadable<T>(read: () => T): T {
  try {
    return read();
  } catch (cause) {
    if (cause instanceof DstackError && !(cause instanceof VerifyInputError))
      throw new VerifyInputError('INPUT_UNREADABLE', 'the certificate cannot be read', { cause });
    throw cause;
  }
}
