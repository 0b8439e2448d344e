import { parseHex } from '../../lib/encoding/hex.ts';
import { isJsonObject } from '../../lib/encoding/json-fields.ts';
import { readJson } from '../../lib/encoding/json.ts';
import { FormatError, tryRead } from '../../lib/errors/format-error.ts';
import { isKnownProvider, KEY_PROVIDERS, providerMeasuredAs } from '../key-providers.ts';

/** The root CA key of the KMS that a `key-provider` event names; null for any other provider. */
export function kmsRootIn(payload: Uint8Array | string): Uint8Array | null {
  const id = providerIn(payload, 'kms')?.['id'];
  return typeof id === 'string' && id !== '' ? parseHex(id) : null;
}

/** True if a `key-provider` event says that the keys are from a KMS, with or without its root. */
export const namesKms = (payload: Uint8Array | string): boolean => providerIn(payload, 'kms') !== null;

/** True if a `key-provider` event says that the keys are from an SGX enclave on the machine's host. */
export const namesLocalProvider = (payload: Uint8Array | string): boolean =>
  providerIn(payload, KEY_PROVIDERS.local.measured) !== null;

/** The name in a `key-provider` event if this release does not know that provider, and otherwise null. */
export function unknownProviderIn(payload: Uint8Array | string): string | null {
  const name = objectIn(payload)?.['name'];
  return typeof name === 'string' && !isKnownProvider(providerMeasuredAs(name)) ? name : null;
}

/** The reason why `kmsRootIn` finds none. */
export function whyNoKmsRoot(payload: Uint8Array | string): string {
  return namesKms(payload)
    ? 'the machine has its keys from a KMS, but pins no root, so the evidence does not show which KMS that is'
    : 'the evidence names no KMS as the source of its keys';
}

function providerIn(payload: Uint8Array | string, name: string): Readonly<Record<string, unknown>> | null {
  const provider = objectIn(payload);
  return provider?.['name'] === name ? provider : null;
}

function objectIn(payload: Uint8Array | string): Readonly<Record<string, unknown>> | null {
  const provider = tryRead(() => readJson(payload));
  return isJsonObject(provider) && !(provider instanceof FormatError) ? provider : null;
}
