import { createHash } from 'node:crypto';
import { bitStringBytes, children, readDer, TAG } from '../encoding/der.ts';
import { octetString, oid, sequence, tlv } from '../encoding/der-write.ts';
import type { Certificate } from './certificate.ts';

const SHA384 = sequence(oid('2.16.840.1.101.3.4.2.2'), tlv(TAG.null));

/** A certificate whose revocation is in question, and the certificate of its issuer. */
export interface StatusRequest {
  readonly certificate: Certificate;
  readonly issuer: Certificate;
}

/** Names a certificate to an OCSP service: CertID with SHA-384, DER (RFC 6960 section 4.1.1). */
export function certificateId({ certificate, issuer }: StatusRequest): Uint8Array {
  const [, key] = children(readDer(issuer.spki, TAG.sequence), 2);
  return sequence(
    SHA384,
    octetString(sha384(issuer.subjectRaw)),
    octetString(sha384(bitStringBytes(key))),
    tlv(TAG.integer, certificate.serial),
  );
}

/** The OCSPRequest, DER. Without a nonce, so that the response serves until it expires. */
export function ocspRequest(request: StatusRequest): Uint8Array {
  return sequence(sequence(sequence(sequence(certificateId(request)))));
}

function sha384(bytes: Uint8Array): Uint8Array {
  return createHash('sha384').update(bytes).digest();
}
