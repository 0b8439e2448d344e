import { MsgpackWriter } from '../encoding/msgpack-write.ts';

/**
 * Identity and measurements from an attestation (notes/attestation.md section 5), which a certificate may carry beside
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
  'appId',
  'composeHash',
  'instanceId',
  'deviceId',
  'mrSystem',
  'mrAggregated',
  'osImageHash',
  'keyProviderInfo',
] as const;

const MAX_LENGTH = 1 << 16;

/**
 * MessagePack array of nine: eight `bin`, then nil or an array of `bin` (notes/attestation.md section 9.2).
 * @throws RangeError above 64 KiB
 */
export function encodeAppInfo(info: AppInfo): Uint8Array {
  const writer = new MsgpackWriter().array(BYTE_FIELDS.length + 1);
  for (const field of BYTE_FIELDS) writer.bin(info[field]);
  if (info.initScriptHashes === null) writer.nil();
  else writer.array(info.initScriptHashes.length);
  for (const hash of info.initScriptHashes ?? []) writer.bin(hash);
  const bytes = writer.finish();
  if (bytes.length > MAX_LENGTH) throw new RangeError(`app info of ${bytes.length} bytes, at most ${MAX_LENGTH}`);
  return bytes;
}
