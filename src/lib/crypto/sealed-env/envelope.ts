import { parseBase64 } from '../../encoding/base64.ts';
import { parseHex } from '../../encoding/hex.ts';
import { JsonFields } from '../../encoding/json-fields.ts';
import { readJson } from '../../encoding/json.ts';
import { decodeText } from '../../encoding/text.ts';
import { FormatError, tryRead } from '../../errors/format-error.ts';
import { diagnosed } from '../../errors/diagnostic.ts';

export interface SealedEpochs {
  readonly rootEpoch: number;
  readonly appEpoch: number;
}

/** A `.sealed-env` (notes/epochs.md section 13), or a legacy `.encrypted-env` (notes/guest-agent.md section 14). */
export interface Envelope {
  /** null in the legacy format. */
  readonly epochs: SealedEpochs | null;
  /** The sender's ephemeral X25519 public key. */
  readonly enc: Uint8Array;
  /** Ends with the tag. In the legacy format it begins with the IV. */
  readonly ciphertext: Uint8Array;
}

export const IV_BYTES = 12;
export const TAG_BYTES = 16;
const KEY_BYTES = 32;
const MAX_SEALED_BYTES = 384 * 1024;
const MAX_LEGACY_BYTES = 256 * 1024;
/** The legacy format in hex, with room for line breaks. */
export const MAX_ENVELOPE_BYTES = 3 * MAX_LEGACY_BYTES;

/** @throws FormatError if a guest would refuse the size */
export function encodeEnvelope({ epochs, enc, ciphertext }: Envelope): Uint8Array {
  if (epochs === null) return bounded(Buffer.concat([enc, ciphertext]), MAX_LEGACY_BYTES);
  const json = {
    version: 1,
    root_epoch: epochs.rootEpoch,
    app_epoch: epochs.appEpoch,
    enc: Buffer.from(enc).toString('base64'),
    ciphertext: Buffer.from(ciphertext).toString('base64'),
  };
  return bounded(Buffer.from(`${JSON.stringify(json)}\n`), MAX_SEALED_BYTES);
}

/** Reads either format; the legacy one also in hex, as upstream's SDKs return it. @throws FormatError */
export function decodeEnvelope(file: Uint8Array): Envelope {
  const text = tryRead(() => decodeText(bounded(file, MAX_ENVELOPE_BYTES)).trim());
  if (text instanceof FormatError) return legacy(file);
  if (text.startsWith('{')) return sealed(bounded(file, MAX_SEALED_BYTES));
  const bytes = parseHex(text.replace(/^0x/, '').replaceAll(/\s/g, ''));
  if (bytes !== null) return legacy(bytes);
  throw new FormatError(diagnosed('is plain text', 'ENV_NOT_SEALED'));
}

function sealed(file: Uint8Array): Envelope {
  const fields = new JsonFields(readJson(file), 'SealedEnv', (detail) => new FormatError(`is no valid ${detail}`));
  if (fields.value('version') !== 1) throw fields.refusal('version', 'must be 1');
  const [enc, ciphertext] = [parseBase64(fields.string('enc')), parseBase64(fields.string('ciphertext'))];
  if (enc?.length !== KEY_BYTES) throw fields.refusal('enc', 'must be 32 bytes in base64');
  if (ciphertext === null) throw fields.refusal('ciphertext', 'must be base64');
  const epoch = (name: string): number => fields.integer(name, 0xffff_ffff);
  return { epochs: { rootEpoch: epoch('root_epoch'), appEpoch: epoch('app_epoch') }, enc, ciphertext };
}

function legacy(bytes: Uint8Array): Envelope {
  if (bounded(bytes, MAX_LEGACY_BYTES).length < KEY_BYTES + IV_BYTES + TAG_BYTES)
    throw new FormatError('is empty or truncated');
  return { epochs: null, enc: bytes.subarray(0, KEY_BYTES), ciphertext: bytes.subarray(KEY_BYTES) };
}

function bounded(bytes: Uint8Array, max: number): Uint8Array {
  if (bytes.length > max) throw new FormatError(`is larger than ${max / 1024} KiB when encrypted`);
  return bytes;
}
