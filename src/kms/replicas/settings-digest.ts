// The shared settings without their values (spec/replicas.md section 1). The digest finds mistakes and proves nothing.
// It is short because it must fit into a share of a backup.
import { sha256 } from '../../lib/crypto/sha256.ts';
import { hex } from '../../lib/encoding/hex.ts';

const NAME_BYTES = 3;
const VALUE_BYTES = 6;
const ENTRY_BYTES = NAME_BYTES + VALUE_BYTES;
const MAX_ENTRIES = 1024;

export type Settings = ReadonlyMap<string, string>;

const nameHash = (name: string): Uint8Array => sha256(Buffer.from(name)).subarray(0, NAME_BYTES);
const valueHash = (name: string, value: string): Uint8Array =>
  sha256(Buffer.from(`${name}=${value}`)).subarray(0, VALUE_BYTES);

export function settingsDigest(settings: Settings): Uint8Array {
  return Buffer.concat([...settings].flatMap(([name, value]) => [nameHash(name), valueHash(name, value)]));
}

/** The names of the settings in `own` that have another value in `digest`. Those that the digest lacks are left out. */
export function differingSettings(own: Settings, digest: Uint8Array): string[] {
  const theirs = readDigest(digest);
  const differing: string[] = [];
  for (const [name, value] of own) {
    const theirValue = theirs.get(hex(nameHash(name)));
    if (theirValue !== undefined && theirValue !== hex(valueHash(name, value))) differing.push(name);
  }
  return differing;
}

/** Maps the hash of each name to the hash of its value, both in hex. Of two entries for a name, the later counts. */
function readDigest(digest: Uint8Array): ReadonlyMap<string, string> {
  const entries = new Map<string, string>();
  const end = Math.min(digest.length, MAX_ENTRIES * ENTRY_BYTES);
  for (let at = 0; at + ENTRY_BYTES <= end; at += ENTRY_BYTES)
    entries.set(hex(digest.subarray(at, at + NAME_BYTES)), hex(digest.subarray(at + NAME_BYTES, at + ENTRY_BYTES)));
  return entries;
}

/**
 * Returns a warning that names the settings in which this KMS differs from the one that its keys come from, if any do.
 * @param digest the settings digest of that KMS; undefined if it gave none
 * @param origin what the warning calls that KMS
 */
export function settingsWarnings(own: Settings, digest: Uint8Array | undefined, origin: string): string[] {
  const names = digest === undefined ? [] : differingSettings(own, digest);
  return names.length === 0
    ? []
    : [`these settings have other values on this KMS than on ${origin}: ${names.join(', ')}`];
}
