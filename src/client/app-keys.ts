import { KEY_PROVIDERS, KNOWN_PROVIDERS } from '../attestation/key-providers.ts';
import { shortQuote } from '../lib/encoding/printable.ts';
import { hex } from '../lib/encoding/hex.ts';
import type { JsonFields } from '../lib/encoding/json-fields.ts';
import { parseJsonDocument } from './json-document.ts';
import type { ResponseOf } from './messages.ts';

/**
 * The key provider of the instance, with the material for signing its certificates (notes/guest-agent.md section 3.1).
 */
export type KeyProvider =
  /** `key`: PKCS#8 PEM of the application CA. */
  | { readonly kind: 'none' | 'sev-snp' | 'tdx-seal'; readonly key: string }
  /** A provider that this release does not know, under its `tag` in the keys file. */
  | { readonly kind: 'other'; readonly tag: string; readonly key: string }
  /** `mr`: measurement of the local key provider's enclave. */
  | { readonly kind: 'local'; readonly key: string; readonly mr: Uint8Array }
  | { readonly kind: 'tpm'; readonly key: string; readonly pubkey: Uint8Array }
  /**
   * `url` ends in `/prpc`; `pubkey` is the SubjectPublicKeyInfo of the KMS root CA; the temp CA pair is public by
   * design, and absent from the files of guests that know epochs.
   */
  | {
      readonly kind: 'kms';
      readonly url: string;
      readonly pubkey: Uint8Array;
      readonly tmpCaKey?: string;
      readonly tmpCaCert?: string;
    };

/** The keys an instance was provisioned with. */
export interface AppKeys {
  readonly diskCryptKey: Uint8Array;
  /** Empty without a KMS. */
  readonly envCryptKey: Uint8Array;
  /** X25519 key that opens a sealed environment; missing where the KMS is older than epochs. */
  readonly sealedEnvKey?: Uint8Array;
  /** secp256k1 scalar, 32 bytes: the root of every key of the application. */
  readonly k256Key: Uint8Array;
  /** The KMS root's signature over the application's public key, 65 bytes; empty without a KMS. */
  readonly k256Signature: Uint8Array;
  /** Generations of the root keys and of the application's (spec/key-release.md section 2); missing for the first. */
  readonly rootEpoch?: number;
  readonly appEpoch?: number;
  /** A boot flow before dstack 0.6.4 gets the current keys of a KMS, and does not record their epochs. */
  readonly epochsUnknown?: true;
  /** The only key names that the policy let the agent serve when it got these keys; missing for any. */
  readonly declaredKeys?: readonly string[];
  /** The version that got these keys. Only the agent records it, in a keys file that it writes. */
  readonly composeHash?: Uint8Array;
  readonly gatewayAppId: string;
  /** PEM. */
  readonly caCert: string;
  readonly keyProvider: KeyProvider;
}

export type WithEpochs = ResponseOf<'GetAppKey'> | ResponseOf<'GetKey'> | ResponseOf<'GetSealedEnvPubKey'>;

const WHAT = 'app keys';

/**
 * Reads `.appkeys.json`. Unknown keys are ignored, as in every reader of this file.
 * @throws ConfigError CONFIG_MALFORMED or CONFIG_INVALID naming the key, never its value
 */
export function parseAppKeys(text: string): AppKeys {
  const file = parseJsonDocument(text, WHAT);
  const keys: AppKeys = {
    diskCryptKey: file.hex('disk_crypt_key', null),
    envCryptKey: file.has('env_crypt_key') ? file.hex('env_crypt_key', null) : new Uint8Array(),
    ...sealedEnvKeyOf(file),
    k256Key: file.hex('k256_key', 32),
    k256Signature: file.hex('k256_signature', null),
    gatewayAppId: file.string('gateway_app_id'),
    caCert: file.string('ca_cert'),
    keyProvider: provider(file),
    ...storedEpochs(file),
    ...declaredKeysOf(file),
    ...(file.has('compose_hash') && { composeHash: file.hex('compose_hash', 32) }),
  };
  if (![0, 65].includes(keys.k256Signature.length)) throw file.refusal('k256_signature', 'must be 65 bytes or empty');
  return keys;
}

/** Writes the file that `parseAppKeys` reads: compact, in the key order of upstream's writer. */
export function formatAppKeys(keys: AppKeys): string {
  return JSON.stringify({
    disk_crypt_key: hex(keys.diskCryptKey),
    env_crypt_key: hex(keys.envCryptKey),
    sealed_env_key: keys.sealedEnvKey && hex(keys.sealedEnvKey),
    k256_key: hex(keys.k256Key),
    k256_signature: hex(keys.k256Signature),
    gateway_app_id: keys.gatewayAppId,
    ca_cert: keys.caCert,
    key_provider: providerJson(keys),
    declared_keys: keys.declaredKeys && { names: keys.declaredKeys },
    compose_hash: keys.composeHash && hex(keys.composeHash),
  });
}

/** `root_epoch` and `app_epoch` of a file or a response; nothing where it is older than rotations. */
export function epochsOf(fields: WithEpochs): Pick<AppKeys, 'rootEpoch' | 'appEpoch'> {
  const epoch = (key: 'root_epoch' | 'app_epoch'): number => (fields.has(key) ? fields.integer(key, 0xffff_ffff) : 0);
  const [rootEpoch, appEpoch] = [epoch('root_epoch'), epoch('app_epoch')];
  return { ...(rootEpoch === 0 ? {} : { rootEpoch }), ...(appEpoch === 0 ? {} : { appEpoch }) };
}

/** `sealed_env_key` of a file or a response; nothing where it is absent or empty. */
export function sealedEnvKeyOf(fields: ResponseOf<'GetAppKey'>): Pick<AppKeys, 'sealedEnvKey'> {
  return fields.optionalString('sealed_env_key') ? { sealedEnvKey: fields.hex('sealed_env_key', 32) } : {};
}

/** `declared_keys` of a file or a response. */
export function declaredKeysOf(fields: ResponseOf<'GetAppKey'>): Pick<AppKeys, 'declaredKeys'> {
  const declared = fields.optionalObject('declared_keys');
  return declared === null ? {} : { declaredKeys: declared.strings('names', 65_536) };
}

/** The epochs are in `key_provider.Kms`. Some keys files have them at the top level too, or only there. */
function storedEpochs(file: JsonFields): Pick<AppKeys, 'rootEpoch' | 'appEpoch' | 'epochsUnknown'> {
  const kms = file.object('key_provider').optionalObject('Kms');
  if (kms === null) return epochsOf(file);
  const names = ['root_epoch', 'app_epoch'];
  if (!names.some((key) => file.has(key) || kms.has(key))) return { epochsUnknown: true };
  for (const key of names) {
    if (file.has(key) && kms.has(key) && file.value(key) !== kms.value(key))
      throw file.refusal(key, `differs from key_provider.Kms.${key}`);
  }
  return { ...epochsOf(file), ...epochsOf(kms) };
}

/** Id of the provider as measured: enclave measurement, KMS root SPKI, or empty. */
export function keyProviderId(provided: KeyProvider): Uint8Array {
  switch (provided.kind) {
    case 'local':
      return provided.mr;
    case 'kms':
      return provided.pubkey;
    case 'none':
    case 'tpm':
    case 'sev-snp':
    case 'tdx-seal':
    case 'other':
      return new Uint8Array();
  }
}

/** The provider's name in a compose file. For an unknown one, it is guessed from the tag, as `tdx-seal` from `TdxSeal`. */
export const keyProviderName = (provided: KeyProvider): string =>
  provided.kind === 'other' ? provided.tag.replaceAll(/\B(?=[A-Z])/g, '-').toLowerCase() : provided.kind;

function provider(file: JsonFields): KeyProvider {
  const tagged = file.object('key_provider');
  const [tag, ...more] = tagged.keys;
  if (tag === undefined || more.length > 0)
    throw file.refusal('key_provider', 'must have exactly one member, such as Kms');
  const body = tagged.object(tag);
  const kind = KNOWN_PROVIDERS.find((one) => KEY_PROVIDERS[one].tags.some((name) => name === tag));
  switch (kind) {
    case 'none':
    case 'sev-snp':
    case 'tdx-seal':
      return { kind, key: body.string('key') };
    case 'local':
      return { kind, key: body.string('key'), mr: body.hex('mr', null) };
    case 'tpm':
      return { kind, key: body.string('key'), pubkey: body.hex('pubkey', null) };
    case 'kms':
      return {
        kind: 'kms',
        url: body.string('url'),
        pubkey: body.hex('pubkey', null),
        ...(body.has('tmp_ca_key') ? { tmpCaKey: body.string('tmp_ca_key') } : {}),
        ...(body.has('tmp_ca_cert') ? { tmpCaCert: body.string('tmp_ca_cert') } : {}),
      };
    case undefined:
      // Every provider but a KMS leaves the key of a local CA here, and the agent needs nothing else of it.
      if (/^[A-Z]\w{0,63}$/.test(tag) && body.has('key')) return { kind: 'other', tag, key: body.string('key') };
      throw file.refusal('key_provider', `names the unknown provider ${shortQuote(tag)}, without the key of a CA`);
  }
}

function providerJson({ keyProvider: provided, rootEpoch = 0, appEpoch = 0, epochsUnknown }: AppKeys): unknown {
  const tag = provided.kind === 'other' ? provided.tag : KEY_PROVIDERS[provided.kind].tags[0];
  switch (provided.kind) {
    case 'none':
    case 'sev-snp':
    case 'tdx-seal':
    case 'other':
      return { [tag]: { key: provided.key } };
    case 'local':
      return { [tag]: { key: provided.key, mr: hex(provided.mr) } };
    case 'tpm':
      return { [tag]: { key: provided.key, pubkey: hex(provided.pubkey) } };
    case 'kms':
      return {
        [tag]: {
          url: provided.url,
          pubkey: hex(provided.pubkey),
          tmp_ca_key: provided.tmpCaKey,
          tmp_ca_cert: provided.tmpCaCert,
          ...(epochsUnknown ? {} : { root_epoch: rootEpoch, app_epoch: appEpoch }),
        },
      };
  }
}
