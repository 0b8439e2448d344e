// The shared settings without their values (spec/replicas.md section 1). The digest finds mistakes and proves nothing.
// It is short because it must fit into a share of a backup.
import { sha256 } from '../../lib/crypto/sha256.js';
import { hex } from '../../lib/encoding/hex.js';

const NAME_BYTES = 3;
const VALUE_BYTES = 6;
const ENTRY_BYTES = NAME_BYTES + VALUE_BYTES;

export type Settings = ReadonlyMap<string, string>;

const nameHash = (name: string): Uint8Array => sha256(Buffer.from(name)).subarray(0, NAME_BYTES);
const valueHash = (name: string, value: string): Uint8Array =>
  sha256(Buffer.from(`${name}=${value}`)).subarray(0, VALUE_BYTES);

/** The values by which a release that lacks these settings behaves. A caller can choose such a replica. */
const BEFORE_IT_EXISTED: Settings = new Map([
  ['core.gcp_tdx_key_release', 'true'],
  ['core.gcp_projects', ''],
]);

export function settingsDigest(settings: Settings): Uint8Array {
  return Buffer.concat([...settings].flatMap(([name, value]) => [nameHash(name), valueHash(name, value)]));
}

/** The names of those of `own` that have another value in `digest`. A setting whose value is unknown there is left out. */
export function differingSettings(own: Settings, digest: Uint8Array): string[] {
  const theirs = new Map<string, string>();
  if (digest.length > 0)
    for (const [name, value] of BEFORE_IT_EXISTED) theirs.set(hex(nameHash(name)), hex(valueHash(name, value)));
  for (let at = 0; at + ENTRY_BYTES <= Math.min(digest.length, 1024 * ENTRY_BYTES); at += ENTRY_BYTES)
    theirs.set(hex(digest.subarray(at, at + NAME_BYTES)), hex(digest.subarray(at + NAME_BYTES, at + ENTRY_BYTES)));
  return [...own]
    .filter(([name, value]) => ![undefined, hex(valueHash(name, value))].includes(theirs.get(hex(nameHash(name)))))
    .map(([name]) => name);
}

/** A sentence if the KMS that the keys come from had other settings. */
export function settingsWarnings(own: Settings, digest: Uint8Array | undefined, origin: string): string[] {
  const names = digest === undefined ? [] : differingSettings(own, digest);
  return names.length === 0 ? [] : [`this KMS differs from ${origin} in ${names.join(', ')}`];
}
