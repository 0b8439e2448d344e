import { sign } from 'node:crypto';
import { bitString, contextConstructed, octetString, oid, sequence } from '../../../src/lib/encoding/der-write.ts';
import { parseOcspResponse } from '../../../src/lib/x509/ocsp.ts';
import { PKIX_OID, SIGNATURE_OID } from '../../../src/lib/x509/oids.ts';
import { enumerated } from '../der.ts';
import type { TestCertificate } from '../mini-ca.ts';

/** An OCSP answer signed anew by a responder that encloses its certificate, as NVIDIA's do. */
export function delegated(answer: Uint8Array, responder: TestCertificate): Uint8Array {
  const { data } = parseOcspResponse(answer);
  const response = sequence(
    data,
    sequence(oid(SIGNATURE_OID.ecdsaWithSha384)),
    bitString(sign('sha384', data, responder.key)),
    contextConstructed(0, sequence(responder.der)),
  );
  return sequence(
    enumerated(0),
    contextConstructed(0, sequence(oid(PKIX_OID.ocspBasicResponse), octetString(response))),
  );
}
