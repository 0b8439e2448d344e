import { parseHex } from '../../lib/encoding/hex.js';
import { isJsonObject } from '../../lib/encoding/json-fields.js';
import { readJson } from '../../lib/encoding/json.js';
import { tryRead } from '../../lib/errors/format-error.js';

/** The root CA key of the KMS that a `key-provider` event names; null for any other provider. */
export function kmsRootIn(payload: Uint8Array | string): Uint8Array | null {
  const provider = tryRead(() => readJson(payload));
  const id = isJsonObject(provider) && provider['name'] === 'kms' ? provider['id'] : null;
  return typeof id === 'string' && id !== '' ? parseHex(id) : null;
}
