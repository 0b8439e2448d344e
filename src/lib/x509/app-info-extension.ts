import { MsgpackError, MsgpackReader } from '../encoding/msgpack.js';
import { MsgpackWriter } from '../encoding/msgpack-write.js';
import { VerificationError } from '../errors/verification-error.js';

/**
 * Identity and measurements from an attestation (spec/attestation.md section 5), which a certificate may carry beside
 * it. Lengths: appId 20, composeHash 32, instanceId 20, deviceId 32, mrSystem 32, mrAggregated 32, osImageHash 32, at
 * most 5 initScriptHashes of 32; values missing in the evidence are empty.
 */
export interface AppInfo {
  readonly appId: Uint8Array;
  readonly composeHash: Uint8Array;
  readonly instanceId: Uint8Array;
  readonly deviceId: Uint8Array;
  readonly mrSystem: Uint8Array;
  readonly mrAggregated: Uint8Array;
  readonly osImageHash: Uint8Array;
  readonly keyProviderInfo: Uint8Array;
  /** null where the evidence does not bind them. */
  readonly initScriptHashes: readonly Uint8Array[] | null;
}

/** The eight `bin` fields, in wire order. The init script hashes follow as the ninth. */
const BYTE_FIELDS = [
  ['app_id', 'appId'],
  ['compose_hash', 'composeHash'],
  ['instance_id', 'instanceId'],
  ['device_id', 'deviceId'],
  ['mr_system', 'mrSystem'],
  ['mr_aggregated', 'mrAggregated'],
  ['os_image_hash', 'osImageHash'],
  ['key_provider_info', 'keyProviderInfo'],
] as const;
const HASHES_FIELD = 'init_script_hashes';

type ByteField = (typeof BYTE_FIELDS)[number][1];

const MAX_LENGTH = 1 << 16;
const MAX_HASHES = 5;
const HASH_LENGTH = 32;

/**
 * MessagePack array of nine: eight `bin`, then nil or an array of `bin` (spec/attestation.md section 9.2).
 * @throws RangeError above 64 KiB, which `decodeAppInfo` would refuse
 */
export function encodeAppInfo(info: AppInfo): Uint8Array {
  const writer = new MsgpackWriter().array(BYTE_FIELDS.length + 1);
  for (const [, field] of BYTE_FIELDS) writer.bin(info[field]);
  if (info.initScriptHashes === null) writer.nil();
  else writer.array(info.initScriptHashes.length);
  for (const hash of info.initScriptHashes ?? []) writer.bin(hash);
  const bytes = writer.finish();
  if (bytes.length > MAX_LENGTH) throw new RangeError(`app info of ${bytes.length} bytes, at most ${MAX_LENGTH}`);
  return bytes;
}

/**
 * Reads the array of nine, the older one of eight, or a map by field name; at most 64 KiB. A field that is
 * unknown, missing or there twice is refused.
 * @throws VerificationError EXTENSION_MALFORMED
 */
export function decodeAppInfo(bytes: Uint8Array): AppInfo {
  if (bytes.length > MAX_LENGTH) throw malformed(`${bytes.length} bytes, at most ${MAX_LENGTH}`);
  const info = read(new MsgpackReader(bytes));
  for (const field of ['mrSystem', 'mrAggregated'] as const) {
    if (info[field].length !== HASH_LENGTH) throw malformed(`${field} of ${info[field].length} bytes`);
  }
  return info;
}

function read(reader: MsgpackReader): AppInfo {
  try {
    const info = reader.isMap() ? named(reader) : positional(reader);
    reader.end();
    return info;
  } catch (error) {
    throw error instanceof MsgpackError ? malformed(error.message) : error;
  }
}

function positional(reader: MsgpackReader): AppInfo {
  const count = reader.arrayHeader('app info');
  if (count !== BYTE_FIELDS.length && count !== BYTE_FIELDS.length + 1) throw malformed(`array of ${count}`);
  const fields = new Map<ByteField, Uint8Array>();
  for (const [name, field] of BYTE_FIELDS) fields.set(field, reader.bin(name));
  return complete(fields, count > BYTE_FIELDS.length ? hashes(reader) : null);
}

function named(reader: MsgpackReader): AppInfo {
  const fields = new Map<ByteField, Uint8Array>();
  let scripts: readonly Uint8Array[] | null | undefined;
  for (let left = reader.mapHeader('app info'); left > 0; left--) {
    const key = reader.text('a field name');
    const field = BYTE_FIELDS.find(([name]) => name === key)?.[1];
    const isHashes = key === HASHES_FIELD;
    if (
      (field === undefined && !isHashes) ||
      (field !== undefined && fields.has(field)) ||
      (isHashes && scripts !== undefined)
    ) {
      throw malformed('a field is unknown or there twice');
    }
    if (field === undefined) scripts = hashes(reader);
    else fields.set(field, reader.bin(key));
  }
  return complete(fields, scripts ?? null);
}

function hashes(reader: MsgpackReader): readonly Uint8Array[] | null {
  if (reader.takeNil()) return null;
  const count = reader.arrayHeader(HASHES_FIELD, MAX_HASHES);
  return Array.from({ length: count }, () => {
    const hash = reader.bin(HASHES_FIELD);
    if (hash.length !== HASH_LENGTH) throw malformed(`init script hash of ${hash.length} bytes`);
    return hash;
  });
}

function complete(fields: ReadonlyMap<ByteField, Uint8Array>, initScriptHashes: readonly Uint8Array[] | null): AppInfo {
  const bytes = (field: ByteField): Uint8Array => {
    const value = fields.get(field);
    if (value === undefined) throw malformed(`no ${field}`);
    return value;
  };
  return {
    appId: bytes('appId'),
    composeHash: bytes('composeHash'),
    instanceId: bytes('instanceId'),
    deviceId: bytes('deviceId'),
    mrSystem: bytes('mrSystem'),
    mrAggregated: bytes('mrAggregated'),
    osImageHash: bytes('osImageHash'),
    keyProviderInfo: bytes('keyProviderInfo'),
    initScriptHashes,
  };
}

function malformed(detail: string): VerificationError {
  return new VerificationError('EXTENSION_MALFORMED', `malformed app info: ${detail}`);
}
