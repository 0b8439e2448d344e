import { isBytes } from '../../lib/encoding/bytes.ts';
import { type CborMap, type CborValue, isCborMap } from '../../lib/encoding/cbor.ts';
import { splitCoseSign1 } from './cose-sign1.ts';
import { documentCbor, malformedDocument } from './document-cbor.ts';

/** AWS signs the documents of both under one root. */
export type NitroPlatform = 'nitro-enclave' | 'aws-nitro-tpm';

/** The name of the PCR map is the only signed field that is defined to tell the platforms apart. */
export const PCR_MAP_NAMES: Readonly<Record<NitroPlatform, string>> = {
  'nitro-enclave': 'pcrs',
  'aws-nitro-tpm': 'nitrotpm_pcrs',
};

/** The payload of an NSM attestation document (notes/attestation.md section 7). */
export interface NsmDocument {
  readonly platform: NitroPlatform;
  readonly moduleId: string;
  /** Name of the PCR hash; SHA384 in every verified document. */
  readonly digest: string;
  /** Unix milliseconds. */
  readonly timestampMs: number;
  /** PCR values by index; in every verified document at most 32, of 48 bytes each. */
  readonly pcrs: ReadonlyMap<number, Uint8Array>;
  /** DER. */
  readonly certificate: Uint8Array;
  /** DER, the root first. */
  readonly cabundle: readonly Uint8Array[];
  readonly publicKey: Uint8Array | null;
  readonly userData: Uint8Array | null;
  readonly nonce: Uint8Array | null;
}

/** Certificates below the root; AWS issues four. */
const MAX_CABUNDLE = 32;
/** Above the 32 PCRs of any NSM, so that the verifier refuses a wrong number with its own error code. */
const MAX_PCRS = 256;

/**
 * Parses a document without verifying it, for display and for making own evidence. Accepts tagged and untagged
 * COSE_Sign1, definite and indefinite maps, and byte fields as byte strings or arrays of small integers. Unknown keys
 * are ignored, repeated keys refused.
 * @throws VerificationError NSM_DOCUMENT_MALFORMED naming the field
 */
export function parseNsmDocument(bytes: Uint8Array): NsmDocument {
  return parseNsmPayload(splitCoseSign1(bytes).payload);
}

/** @throws VerificationError NSM_DOCUMENT_MALFORMED naming the field */
export function parseNsmPayload(payload: Uint8Array): NsmDocument {
  const map = documentCbor(payload);
  if (!isCborMap(map)) return malformedDocument('payload is not a map');
  const platform = platformOf(map);
  return {
    platform,
    moduleId: textField(map, 'module_id'),
    digest: textField(map, 'digest'),
    timestampMs: uintField(map, 'timestamp'),
    pcrs: pcrsField(map, PCR_MAP_NAMES[platform]),
    certificate: byteField(map.entries.get('certificate'), 'certificate'),
    cabundle: cabundleField(map),
    publicKey: optionalByteField(map, 'public_key'),
    userData: optionalByteField(map, 'user_data'),
    nonce: optionalByteField(map, 'nonce'),
  };
}

function textField(map: CborMap, name: string): string {
  const value = map.entries.get(name);
  return typeof value === 'string' ? value : malformedDocument(`${name} is not a text`);
}

function uintField(map: CborMap, name: string): number {
  const value = map.entries.get(name);
  return typeof value === 'number' && value >= 0 ? value : malformedDocument(`${name} is not an unsigned integer`);
}

/** Reads a byte string, or an array of integers 0 to 255 as some producers write. */
function byteField(value: CborValue | undefined, name: string): Uint8Array {
  if (isBytes(value)) return value;
  if (!Array.isArray(value)) return malformedDocument(`${name} is not a byte string`);
  return Uint8Array.from(value as readonly CborValue[], (item) =>
    typeof item === 'number' && item >= 0 && item <= 255
      ? item
      : malformedDocument(`${name} has an element that is no byte`),
  );
}

function optionalByteField(map: CborMap, name: string): Uint8Array | null {
  const value = map.entries.get(name);
  if (value === undefined) return null;
  if (typeof value === 'object' && 'kind' in value && value.kind === 'simple' && value.absent) return null;
  return byteField(value, name);
}

function platformOf({ entries }: CborMap): NitroPlatform {
  if (!entries.has(PCR_MAP_NAMES['aws-nitro-tpm'])) return 'nitro-enclave';
  return entries.has(PCR_MAP_NAMES['nitro-enclave'])
    ? malformedDocument('both pcrs and nitrotpm_pcrs')
    : 'aws-nitro-tpm';
}

function pcrsField(map: CborMap, name: string): ReadonlyMap<number, Uint8Array> {
  const value = map.entries.get(name);
  if (!isCborMap(value)) return malformedDocument(`${name} is not a map`);
  if (value.entries.size > MAX_PCRS) malformedDocument(`more than ${MAX_PCRS} PCRs`);
  const pcrs = new Map<number, Uint8Array>();
  for (const [index, pcr] of value.entries) {
    if (typeof index !== 'number' || index < 0) return malformedDocument('PCR index is not an unsigned integer');
    pcrs.set(index, byteField(pcr, `PCR ${index}`));
  }
  return pcrs;
}

function cabundleField(map: CborMap): Uint8Array[] {
  const value = map.entries.get('cabundle');
  if (!Array.isArray(value)) return malformedDocument('cabundle is not an array');
  if (value.length > MAX_CABUNDLE) malformedDocument(`more than ${MAX_CABUNDLE} certificates in cabundle`);
  return (value as readonly CborValue[]).map((item, i) => byteField(item, `cabundle[${i}]`));
}
