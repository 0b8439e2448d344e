import { equalBytes } from '../../lib/encoding/bytes.ts';
import { children, DerError, type DerNode, expectTag, readDer, TAG } from '../../lib/encoding/der.ts';
import { hex } from '../../lib/encoding/hex.ts';
import { orNull } from '../../lib/errors/base.ts';
import type { Certificate } from '../../lib/x509/certificate.ts';
import { subjectNameDer } from '../../lib/x509/name.ts';

/** Google's extension about the instance: a sequence of zone, project number, project id, instance id, name and security properties. */
export const GCE_INSTANCE_INFO_OID = '1.3.6.1.4.1.11129.2.1.21';

/** The simulator's CA for attestation keys. No CA under Google's root has this name. */
export const DEVELOPMENT_VTPM_CA = 'Development vTPM EK/AK CA';
const DEVELOPMENT_ORGANIZATION = 'dstack-node development, no hardware';

/** The security properties are the sixth member. Like each of their own members, they have an explicit tag. */
const PROPERTIES = { at: 5, tag: 0xa0 };
const IS_PRODUCTION_TAG = 0xa1;
/** BOOLEAN TRUE in DER. */
const TRUE = Uint8Array.of(TAG.boolean, 1, 0xff);
const MAX_MEMBERS = 32;
/** 64 bits, and a zero byte that keeps them positive. */
const MAX_NUMBER_BYTES = 9;

/**
 * The project number in the certificate of a vTPM's attestation key, in decimal. An extension that is missing or unreadable
 * gives null, which matches no list of projects. So a change of its format stops only machines whose project is demanded.
 * As in Google's own verifier, the number counts only in a certificate that is marked as production.
 */
export function gcpProjectOf({ extensions, issuerRaw }: Pick<Certificate, 'extensions' | 'issuerRaw'>): string | null {
  const extension = extensions.get(GCE_INSTANCE_INFO_OID);
  if (extension === undefined) return null;
  return orNull(DerError, () => {
    const members = children(readDer(extension.value, TAG.sequence), MAX_MEMBERS);
    const [zone, project] = members;
    expectTag(zone, TAG.utf8String);
    const properties = members[PROPERTIES.at];
    // A simulator's stored certificate may have no properties.
    const counts = properties === undefined ? isOfSimulator(issuerRaw) : isProduction(properties);
    return counts ? unsignedDecimal(expectTag(project, TAG.integer).value) : null;
  });
}

function isProduction(properties: DerNode): boolean {
  const members = children(readDer(expectTag(properties, PROPERTIES.tag).value, TAG.sequence), MAX_MEMBERS);
  const mark = members.find(({ tag }) => tag === IS_PRODUCTION_TAG);
  return mark !== undefined && equalBytes(mark.value, TRUE);
}

function isOfSimulator(issuer: Uint8Array): boolean {
  return equalBytes(
    issuer,
    subjectNameDer({ organization: DEVELOPMENT_ORGANIZATION, commonName: DEVELOPMENT_VTPM_CA }),
  );
}

function unsignedDecimal(integer: Uint8Array): string | null {
  const [first] = integer;
  if (first === undefined || first >= 0x80 || integer.length > MAX_NUMBER_BYTES) return null;
  return BigInt(`0x${hex(integer)}`).toString();
}
