import { checkSurplus, readOptions } from '../../sdk/typescript/src/options.ts';
import { seal } from '../lib/crypto/sealed-env/cipher.ts';
import { encodeEnvelope } from '../lib/crypto/sealed-env/envelope.ts';
import { encodeVariables } from '../lib/crypto/sealed-env/variables.ts';
import { readHex } from '../lib/encoding/hex.ts';
import { ConfigError } from '../lib/errors/config-error.ts';
import { readOrThrow } from '../lib/errors/format-error.ts';
import { invalid, readFlag } from './check-arguments.ts';
import { readRootPin } from './root-pin.ts';
import { fetchSealingKey } from './sealing-key.ts';

export interface SealEnvOptions {
  /** The KMS, `https://host:port`. */
  readonly url: string;
  /** The application's root: the CA certificate in PEM, or `key_provider_id` of the compose file. */
  readonly root: string;
  /** 20 bytes in hex. */
  readonly appId: string;
  /** Writes an `.encrypted-env`, for KMSs and OS images before dstack 0.6.4. Default: a `.sealed-env`. */
  readonly legacy?: boolean;
}

/**
 * Encrypts variables for one application, to a public key that the pinned KMS has signed. Needs no TEE.
 * @returns the content of the file
 * @throws ConfigError for wrong arguments, KmsClientError
 */
export async function sealEnv(
  variables: ReadonlyMap<string, string> | Readonly<Record<string, string>>,
  options: SealEnvOptions,
): Promise<Uint8Array> {
  checkSurplus('sealEnv(variables, options)', arguments, 2, invalid);
  const warn = (text: string): void => process.emitWarning(text, { code: 'DSTACK_SILENT_REPLICA' });
  return sealVariables(variables, readOptions('sealEnv', options, ['url', 'root', 'appId', 'legacy'], invalid), warn);
}

export async function sealVariables(
  variables: Parameters<typeof sealEnv>[0],
  { url, root, appId, legacy: flag }: SealEnvOptions,
  warn: (text: string) => void,
): Promise<Uint8Array> {
  if (!URL.canParse(url) || new URL(url).protocol !== 'https:')
    throw new ConfigError('CONFIG_INVALID', `KMS URL ${url} must be https`);
  const legacy = readFlag('legacy', flag);
  const entries = isMap(variables) ? variables : new Map(Object.entries(variables));
  const plaintext = checked('the environment', () => encodeVariables(entries));
  const pin = checked('the KMS root', () => readRootPin(root));
  const request = { appId: checked('appId', () => readHex(appId ?? '', 20)), legacy, now: Date.now() / 1000, warn };
  const envelope = await seal(plaintext, await fetchSealingKey(url, pin, request));
  return checked('the environment', () => encodeEnvelope(envelope));
}

/** A map of another realm is no instance of this one's `Map`, and has no fields: nothing would be sealed. */
function isMap(variables: Parameters<typeof sealEnv>[0]): variables is ReadonlyMap<string, string> {
  return typeof variables?.get === 'function';
}

function checked<T>(name: string, read: () => T): T {
  return readOrThrow(read, (reason) => new ConfigError('CONFIG_INVALID', `${name} ${reason}`));
}
