import { children, DerError, expectTag, readDer, TAG } from '../../lib/encoding/der.js';
import { hex } from '../../lib/encoding/hex.js';
import { orNull } from '../../lib/errors/base.js';
import type { Certificate } from '../../lib/x509/certificate.js';

/** Google's extension about the instance: a sequence that starts with zone, project number, project id and instance id. */
export const GCE_INSTANCE_INFO_OID = '1.3.6.1.4.1.11129.2.1.21';

const MAX_MEMBERS = 32;
/** 64 bits, and a zero byte that keeps them positive. */
const MAX_NUMBER_BYTES = 9;

/**
 * The project number in the certificate of a vTPM's attestation key, in decimal. An extension that is missing or unreadable
 * gives null, which matches no list of projects. So a change of its format stops only machines whose project is demanded.
 */
export function gcpProjectOf({ extensions }: Pick<Certificate, 'extensions'>): string | null {
  const extension = extensions.get(GCE_INSTANCE_INFO_OID);
  if (extension === undefined) return null;
  return orNull(DerError, () => {
    const [zone, project] = children(readDer(extension.value, TAG.sequence), MAX_MEMBERS);
    expectTag(zone, TAG.utf8String);
    return unsignedDecimal(expectTag(project, TAG.integer).value);
  });
}

function unsignedDecimal(integer: Uint8Array): string | null {
  const [first] = integer;
  if (first === undefined || first >= 0x80 || integer.length > MAX_NUMBER_BYTES) return null;
  return BigInt(`0x${hex(integer)}`).toString();
}
