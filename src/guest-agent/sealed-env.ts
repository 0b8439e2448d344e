import { checkNames, checkValues } from '../lib/crypto/sealed-env/allowed-envs.ts';
import { decodeEnvelope, type Envelope } from '../lib/crypto/sealed-env/envelope.ts';
import { decodeVariables, type Variables } from '../lib/crypto/sealed-env/variables.ts';
import { FormatError } from '../lib/errors/format-error.ts';
import { invalidArgument } from '../lib/errors/service-error.ts';
import type { AppCompose } from './app-compose.ts';
import { bootEpochs, type EpochKeys, type KeysOfEpochs } from './epoch-keys.ts';

export interface SealedEnvInputs {
  readonly keys: EpochKeys;
  readonly keysOfEpochs: KeysOfEpochs;
  readonly compose: Pick<AppCompose, 'allowedEnvs'>;
}

/** Each root that is tried costs a call to the KMS. */
const MAX_LEGACY_ROOTS = 16;

/**
 * Opens an environment that was sealed for this application. Anybody can seal one, so a name outside the measured
 * `allowed_envs`, or a value against one of its rules, refuses all of it.
 * @throws ServiceError, which never quotes a value
 */
export async function openSealedEnv(file: Uint8Array, inputs: SealedEnvInputs): Promise<Variables> {
  try {
    const variables = decodeVariables(await decrypt(decodeEnvelope(file), inputs));
    checkNames(variables, inputs.compose.allowedEnvs);
    checkValues(variables, inputs.compose.allowedEnvs);
    return variables;
  } catch (error) {
    throw error instanceof FormatError ? invalidArgument(`the sealed environment ${error.message}`) : error;
  }
}

async function decrypt(envelope: Envelope, inputs: SealedEnvInputs): Promise<Uint8Array> {
  const { open } = await import('../lib/crypto/sealed-env/cipher.ts');
  for await (const keys of candidateKeys(envelope, inputs)) {
    const secret = envelope.epochs === null ? keys.envCryptKey : keys.sealedEnvKey;
    if (secret?.length !== 32)
      throw new FormatError(
        envelope.epochs === null
          ? 'cannot be opened: the keys of this instance are not from a KMS'
          : 'cannot be opened: no KMS gave this instance a key for its format. For a KMS before upstream dstack 0.6.4, seal with --legacy',
      );
    const plaintext = await open(envelope, secret);
    if (plaintext === null) continue;
    // The host chooses the file, and could give a repaired version the secrets that an attacker has read.
    if (keys.isCompromised)
      throw new FormatError('was sealed to keys that have leaked: replace its secrets, and seal them again');
    return plaintext;
  }
  throw new FormatError('does not decrypt: it was sealed for another application id or KMS, or it was changed');
}

/** The legacy format names no epochs. A KMS publishes its key for application epoch 0 only, under any root. */
async function* candidateKeys(
  { epochs }: Envelope,
  { keys, keysOfEpochs }: SealedEnvInputs,
): AsyncGenerator<EpochKeys> {
  if (epochs !== null) {
    if (keys.epochSearch && keys.sealedEnvKey) yield keys;
    yield await keysOfEpochs(epochs, 'sealedEnvKey');
    return;
  }
  // The usual file opens without a KMS.
  if (keys.epochSearch) yield keys;
  const { rootEpoch: newest } = await bootEpochs(keys);
  for (let rootEpoch = newest; rootEpoch >= 0 && rootEpoch > newest - MAX_LEGACY_ROOTS; rootEpoch--)
    yield await keysOfEpochs({ rootEpoch, appEpoch: 0 });
}
