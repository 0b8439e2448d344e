import type { JsonFields } from '../lib/encoding/json-fields.ts';
import { shortQuote } from '../lib/encoding/printable.ts';
import { FormatError, readOrThrow } from '../lib/errors/format-error.ts';

/**
 * The key providers of upstream that this release knows, by their names in `app-compose.json` and `mr_config`
 * (notes/attestation.md sections 2.4 and 5.5). The list is open: any other name is carried as it is, and is never a KMS.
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
  'tdx-seal': { measured: 'tdx-seal', byte: 5, tags: ['TdxSeal'], hasId: false, sealsDisk: true },
  none: { measured: 'none', byte: 0, tags: ['None'], hasId: false, sealsDisk: false },
} as const;

export type KnownProvider = keyof typeof KEY_PROVIDERS;

export const KNOWN_PROVIDERS = Object.keys(KEY_PROVIDERS) as readonly KnownProvider[];

export const isKnownProvider = (name: string): name is KnownProvider => Object.hasOwn(KEY_PROVIDERS, name);

/** The name of a provider in the event `key-provider`. */
export const measuredName = (name: string): string => (isKnownProvider(name) ? KEY_PROVIDERS[name].measured : name);

/** The inverse of `measuredName`. */
export const providerMeasuredAs = (measured: string): string =>
  KNOWN_PROVIDERS.find((one) => KEY_PROVIDERS[one].measured === measured) ?? measured;

/** True unless a new compose file is known to keep the disk's key. */
export const sealsDisk = (name: string): boolean => !isKnownProvider(name) || KEY_PROVIDERS[name].sealsDisk;

/**
 * Checks the form of a provider's name. Another spelling of a known provider is refused, so that no reader can take an
 * unknown provider for a known one.
 * @throws FormatError
 */
export function readProviderName(name: string): string {
  const folded = (text: string): string => text.toLowerCase().replaceAll(/[_-]/g, '');
  const meant = KNOWN_PROVIDERS.find((one) => [one, measuredName(one)].map(folded).includes(folded(name)));
  if (meant !== undefined && meant !== name) throw new FormatError(`must be "${meant}", not ${shortQuote(name)}`);
  if (/^[a-z][a-z0-9_-]{0,63}$/.test(name)) return name;
  throw new FormatError(`must be a name such as ${KNOWN_PROVIDERS.join(', ')}, not ${shortQuote(name)}`);
}

/** `key_provider` of a document. @throws the refusals of `fields` */
export function namedProvider(fields: JsonFields): string {
  const name = fields.string('key_provider');
  return readOrThrow(
    () => readProviderName(name),
    (reason) => fields.refusal('key_provider', reason),
  );
}

/** Older compose files have two switches in place of `key_provider`. @throws the refusals of `compose` */
export function providerOfCompose(compose: JsonFields): string {
  if (compose.has('key_provider')) return namedProvider(compose);
  if (compose.boolean('kms_enabled', false)) return 'kms';
  return compose.boolean('local_key_provider_enabled', false) ? 'local' : 'none';
}
