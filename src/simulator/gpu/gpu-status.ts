import { sign } from 'node:crypto';
import {
  contextConstructed,
  contextPrimitive,
  octetString,
  oid,
  sequence,
  bitString,
  tlv,
} from '../../lib/encoding/der-write.ts';
import { TAG } from '../../lib/encoding/der.ts';
import { certificateId } from '../../lib/x509/ocsp-request.ts';
import { PKIX_OID, SIGNATURE_OID } from '../../lib/x509/oids.ts';
import type { IssuedCertificate } from './gpu-pki.ts';

export type DevelopmentStatus = 'good' | 'on-hold' | 'revoked' | 'unknown';

const DAY = 86_400;
/** CRLReason keyCompromise and certificateHold. */
const REASONS = { revoked: 1, 'on-hold': 6 } as const;

/**
 * An OCSP answer about a certificate, valid for `days` (RFC 6960 section 4.2.1).
 * @param now unix seconds
 */
export function signStatus(issued: IssuedCertificate, status: DevelopmentStatus, now: number, days = 1): Uint8Array {
  const data = sequence(
    contextConstructed(2, octetString(new Uint8Array(20))),
    time(now),
    sequence(
      sequence(certificateId(issued), statusDer(status, now), time(now), contextConstructed(0, time(now + days * DAY))),
    ),
  );
  const signature = bitString(sign('sha384', data, issued.issuerKey.privateKey));
  const response = sequence(data, sequence(oid(SIGNATURE_OID.ecdsaWithSha384)), signature);
  return sequence(
    tlv(TAG.enumerated, Uint8Array.of(0)),
    contextConstructed(0, sequence(oid(PKIX_OID.ocspBasicResponse), octetString(response))),
  );
}

function statusDer(status: DevelopmentStatus, now: number): Uint8Array {
  if (status === 'good') return contextPrimitive(0, new Uint8Array());
  if (status === 'unknown') return contextPrimitive(2, new Uint8Array());
  return contextConstructed(1, time(now), contextConstructed(0, tlv(TAG.enumerated, Uint8Array.of(REASONS[status]))));
}

function time(unixSeconds: number): Uint8Array {
  const text = new Date(Math.floor(unixSeconds) * 1000).toISOString().replace(/[-:T]|\.\d+/g, '');
  return tlv(TAG.generalizedTime, Buffer.from(text, 'latin1'));
}
