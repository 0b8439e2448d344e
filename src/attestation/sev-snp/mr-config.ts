import { MAX_INIT_SCRIPTS } from '../launch/compose-digests.ts';
import { shortQuote } from '../../lib/encoding/printable.ts';
import { sha256 } from '../../lib/crypto/sha256.ts';
import { hex, parseHex } from '../../lib/encoding/hex.ts';
import { JsonFields } from '../../lib/encoding/json-fields.ts';
import { VerificationError } from '../../lib/errors/verification-error.ts';
import { measuredName, namedProvider, providerMeasuredAs } from '../key-providers.ts';

const DOMAIN = Buffer.from('dstack-mr-config-v3:\0', 'latin1');
/** Of the document, in errors. */
const NAME = 'malformed mr_config';
const VERSION = 3;
const MAX_CHARACTERS = 65_536;
const MAX_PROVIDER_ID_BYTES = 4096;
const MAX_EPOCH = 0xffff_ffff;
/**
 * This list is closed on purpose. Each member is an order from the host that the guest obeys and that no policy sees, so
 * a new one is a new ability of hosts. `app_epoch`, for example, lets a host choose which keys a machine boots with.
 */
const KEYS: ReadonlySet<string> = new Set([
  'app_epoch',
  'app_id',
  'compose_hash',
  'gpu_policy_hash',
  'init_script_hashes',
  'instance_id',
  'key_provider',
  'key_provider_id',
  'version',
]);

/**
 * The document whose hash is HOST_DATA (notes/attestation.md section 5.5). Byte fields are empty where it omits them.
 */
export interface MrConfig {
  /** The app epoch whose keys the guest must request at boot; null when the host pins none. */
  readonly appEpoch: number | null;
  /** 20 bytes. */
  readonly appId: Uint8Array;
  /** 32 bytes. */
  readonly composeHash: Uint8Array;
  /** 20 bytes. */
  readonly instanceId: Uint8Array;
  /** 32 bytes each; null when the document does not bind them. */
  readonly initScriptHashes: readonly Uint8Array[] | null;
  /** Name as in the `key-provider` event. */
  readonly keyProvider: string;
  readonly keyProviderId: Uint8Array;
}

/** HOST_DATA for this exact text, 32 bytes: the same values written differently give another hash. */
export function mrConfigHostData(document: string): Uint8Array {
  return sha256(DOMAIN, document);
}

/**
 * Writes the document as hosts do: RFC 8785 JSON, keys sorted, nothing empty, hex in lower case. All its texts are ASCII,
 * so JSON.stringify writes the canonical form.
 * @param gpuPolicyHash for a guest with GPUs
 */
export function mrConfigText(config: MrConfig, gpuPolicyHash: Uint8Array | null = null): string {
  const { appEpoch, appId, composeHash, instanceId, initScriptHashes: scripts, keyProvider, keyProviderId } = config;
  return JSON.stringify({
    ...(appEpoch === null ? {} : { app_epoch: appEpoch }),
    app_id: hex(appId),
    compose_hash: hex(composeHash),
    ...(gpuPolicyHash === null ? {} : { gpu_policy_hash: hex(gpuPolicyHash) }),
    ...(scripts === null ? {} : { init_script_hashes: scripts.map(hex) }),
    ...(instanceId.length === 0 ? {} : { instance_id: hex(instanceId) }),
    key_provider: providerMeasuredAs(keyProvider),
    ...(keyProviderId.length === 0 ? {} : { key_provider_id: hex(keyProviderId) }),
    version: VERSION,
  });
}

/**
 * Reads the document: a JSON object of known keys, each once, at most 65536 characters.
 * @throws VerificationError MR_CONFIG_MALFORMED naming the key
 */
export function parseMrConfig(document: string): MrConfig & { readonly gpuPolicyHash: Uint8Array } {
  const fields = JsonFields.parse(document, NAME, MAX_CHARACTERS, malformed);
  checkKeys(document, fields);
  const version = fields.value('version');
  if (typeof version !== 'number') throw fields.refusal('version', 'is missing or not a number');
  if (version !== VERSION)
    throw fields.refusal('version', `${version} is unknown to this release, which reads version ${VERSION}`);
  const keyProvider = measuredName(namedProvider(fields));
  const gpuPolicyHash = optionalHex(fields, 'gpu_policy_hash', 32);
  const composeHash = optionalHex(fields, 'compose_hash', 32);
  if (composeHash.length === 0) throw fields.refusal('compose_hash', 'is missing');
  return {
    appEpoch: fields.has('app_epoch') ? fields.integer('app_epoch', MAX_EPOCH) : null,
    appId: optionalHex(fields, 'app_id', 20),
    composeHash,
    gpuPolicyHash,
    instanceId: optionalHex(fields, 'instance_id', 20),
    initScriptHashes: fields.has('init_script_hashes') ? initScriptHashes(fields) : null,
    keyProvider,
    keyProviderId: optionalHex(fields, 'key_provider_id', null),
  };
}

/**
 * The payload of the `key-provider` event on other platforms: compact JSON of name and id (notes/attestation.md section
 * 5).
 */
export function keyProviderInfoOf({ keyProvider, keyProviderId }: MrConfig): Uint8Array {
  return Uint8Array.from(Buffer.from(JSON.stringify({ name: keyProvider, id: hex(keyProviderId) }), 'utf8'));
}

function checkKeys(document: string, fields: JsonFields): void {
  const keys = keysOf(document);
  if (new Set(keys).size !== keys.length) throw malformed(`${NAME}: a key appears twice`);
  const unknown = fields.keys.find((key) => !KEYS.has(key));
  if (unknown !== undefined) throw malformed(`${NAME}: the key ${shortQuote(unknown)} is unknown`);
}

/**
 * Every key in the text, at any depth, to find duplicates: JSON.parse keeps the last of two equal keys, other parsers
 * the first.
 */
function keysOf(json: string): string[] {
  return [...json.matchAll(/("(?:[^"\\]|\\.)*")(\s*:)?/g)].flatMap(([, text = '""', colon]) =>
    colon === undefined ? [] : [String(JSON.parse(text))],
  );
}

/** @param length exact number of bytes, unless the value is omitted or ""; null for up to 4096 */
function optionalHex(fields: JsonFields, key: string, length: number | null): Uint8Array {
  const bytes = fields.has(key) ? fields.hex(key, null) : new Uint8Array();
  if (bytes.length > 0 && (length === null ? bytes.length > MAX_PROVIDER_ID_BYTES : bytes.length !== length))
    throw fields.refusal(key, `has ${bytes.length} bytes`);
  return bytes;
}

function initScriptHashes(fields: JsonFields): readonly Uint8Array[] {
  return fields.strings('init_script_hashes', MAX_INIT_SCRIPTS).map((text) => {
    const hash = parseHex(text);
    if (hash?.length !== 32) throw fields.refusal('init_script_hashes', 'has an entry that is not 32 bytes of hex');
    return hash;
  });
}

function malformed(detail: string, options?: { readonly cause?: unknown }): VerificationError {
  return new VerificationError('MR_CONFIG_MALFORMED', detail, options);
}
