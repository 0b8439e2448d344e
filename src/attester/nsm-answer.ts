import { type CborMap, type CborValue, decodeCbor, decodeLeadingCbor, isCborMap } from '../lib/encoding/cbor.ts';
import { deviceFailed, readOrFail } from './device-failure.ts';

const ERROR_NAMES: ReadonlySet<string> = new Set([
  'Success',
  'InvalidArgument',
  'InvalidIndex',
  'InvalidResponse',
  'ReadOnlyIndex',
  'InvalidOperation',
  'BufferTooSmall',
  'InputTooLarge',
  'InternalError',
]);

/**
 * The attestation document, not verified.
 * @throws EvidenceSourceError DEVICE_FAILED, with the device's error name if it gave one
 */
export function decodeAttestationAnswer(answer: Uint8Array, decode = decodeCbor): Uint8Array {
  const parsed = readOrFail('the NSM gave an answer that is not CBOR', () => decode(answer));
  const document = fieldsOf(parsed).get('document');
  if (document instanceof Uint8Array && document.length > 0 && document.length <= answer.length)
    return document.slice();
  return unknownForm('document');
}

/** The same from the NV index of a NitroTPM, which is longer than the answer. */
export function decodeBufferedAttestationAnswer(buffer: Uint8Array): Uint8Array {
  return decodeAttestationAnswer(buffer, decodeLeadingCbor);
}

/** The answer is an enum case as serde writes it: a map of one pair. */
function fieldsOf(map: CborValue): CborMap['entries'] {
  if (isCborMap(map) && map.entries.size === 1) {
    const fields = map.entries.get('Attestation');
    if (isCborMap(fields)) return fields.entries;
    const error = map.entries.get('Error');
    if (typeof error === 'string' && ERROR_NAMES.has(error)) throw deviceFailed(`the NSM refused: ${error}`);
  }
  return unknownForm('Attestation');
}

function unknownForm(name: string): never {
  throw deviceFailed(`the NSM gave an answer of unknown form: ${name}`);
}
