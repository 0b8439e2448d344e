import type { JsonFields } from '../lib/encoding/json-fields.js';
import { shortQuote } from '../lib/encoding/printable.js';

/**
 * Upstream's key providers, by their names in `app-compose.json` and `mr_config` (notes/attestation.md sections 2.4 and 5.5).
 * - `measured`: the name in the event `key-provider`.
 * - `byte`: the number in MRCONFIGID of version 2.
 * - `tags`: the names in `.appkeys.json`. The first is written.
 * - `sealsDisk`: the key of the disk depends on the machine's measurement.
 */
export const KEY_PROVIDERS = {
  kms: { measured: 'kms', byte: 2, tags: ['Kms'], hasId: true, sealsDisk: false },
  local: { measured: 'local-sgx', byte: 1, tags: ['Local'], hasId: true, sealsDisk: true },
  tpm: { measured: 'tpm', byte: 3, tags: ['Tpm'], hasId: false, sealsDisk: true },
  'sev-snp': { measured: 'sev-snp', byte: 4, tags: ['SevSnp', 'Snp'], hasId: false, sealsDisk: true },
  none: { measured: 'none', byte: 0, tags: ['None'], hasId: false, sealsDisk: false },
} as const;

export type KeyProviderKind = keyof typeof KEY_PROVIDERS;
export type MeasuredProvider = (typeof KEY_PROVIDERS)[KeyProviderKind]['measured'];

export const KEY_PROVIDER_KINDS = Object.keys(KEY_PROVIDERS) as [KeyProviderKind, ...KeyProviderKind[]];

export function providerMeasuredAs(name: MeasuredProvider): KeyProviderKind {
  const kind = KEY_PROVIDER_KINDS.find((one) => KEY_PROVIDERS[one].measured === name);
  if (kind === undefined) throw new TypeError(`no key provider is measured as ${name}`);
  return kind;
}

/** `key_provider` of a document. @throws the refusals of `fields` */
export function namedProvider(fields: JsonFields): KeyProviderKind {
  const name = fields.string('key_provider');
  const kind = KEY_PROVIDER_KINDS.find((one) => one === name);
  if (kind !== undefined) return kind;
  throw fields.refusal('key_provider', `must be one of ${KEY_PROVIDER_KINDS.join(', ')}, not ${shortQuote(name)}`);
}

/** Older compose files have two switches in place of `key_provider`. @throws the refusals of `compose` */
export function providerOfCompose(compose: JsonFields): KeyProviderKind {
  if ((compose.value('key_provider') ?? null) !== null) return namedProvider(compose);
  if (compose.boolean('kms_enabled', false)) return 'kms';
  return compose.boolean('local_key_provider_enabled', false) ? 'local' : 'none';
}
