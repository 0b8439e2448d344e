import { allowChecksWithoutBinding } from '../lib/crypto/secp256k1-choice.ts';
import type { Recipient } from '../lib/crypto/sealed-env/cipher.ts';
import { recoverSecp256k1 } from '../lib/crypto/secp256k1.ts';
import { messageDigest, SIGNED_MESSAGE_PREFIX, timestamped } from '../lib/crypto/sign-message.ts';
import { equalBytes, uint32, uint64 } from '../lib/encoding/bytes.ts';
import { hex } from '../lib/encoding/hex.ts';
import type { Fields, PublicKeyResponse, SealedEnvPubKeyResponse } from './messages.ts';
import { KmsClientError } from '../lib/errors/kms-client-error.ts';
import { diagnosed } from '../lib/errors/diagnostic.ts';
import { epochsOf } from './app-keys.ts';
import { openPinnedCall } from './pinned-call.ts';

export interface SealingKeyRequest {
  readonly appId: Uint8Array;
  readonly legacy: boolean;
  /** Unix seconds. */
  readonly now: number;
  readonly warn?: (text: string) => void;
}

/** Each name is read only where the request has asked for its format. */
type SealingResponse = Fields<SealedEnvPubKeyResponse & Pick<PublicKeyResponse, 'signatureV1'>>;

/** notes/epochs.md section 13. */
const MAX_AGE_SECONDS = 300;
const MAX_SKEW_SECONDS = 60;

const REFUSALS = [
  ['leaked', diagnosed('the pinned root has leaked, or this app epoch has', 'SEALING_KEY_LEAKED')],
  [
    'superseded',
    diagnosed(
      'another replica has served a later app epoch than the policy of this one names',
      'SEALING_KEY_SUPERSEDED',
    ),
  ],
] as const;
const UNCOMPARED =
  'a replica is down, retired, misaddressed or on another policy, and the KMS would miss a leak that only that one knows of. Before you deploy this file, have its operator confirm that no leak covers app epoch';

/**
 * The public key to seal an application's environment to.
 * @param pin SubjectPublicKeyInfo of the root CA
 * @throws KmsClientError
 */
export async function fetchSealingKey(url: string, pin: Uint8Array, request: SealingKeyRequest): Promise<Recipient> {
  await allowChecksWithoutBinding();
  const { signer, call } = await openPinnedCall(url, pin, true);
  const method = request.legacy ? 'GetAppEnvEncryptPubKey' : 'GetSealedEnvPubKey';
  const response = (await call(method, { app_id: hex(request.appId) })) as SealingResponse;
  for (const [field, text] of REFUSALS) if (response.has(field)) throw new KmsClientError('KMS_NOT_TRUSTED', text);
  const key = verifySealingKey(response, signer, request);
  if (response.has('uncompared')) request.warn?.(`${UNCOMPARED} ${key.epochs?.appEpoch ?? 0}`);
  return key;
}

/** @throws KmsClientError KMS_NOT_TRUSTED unless `signer` has signed the key just now, for this application */
export function verifySealingKey(
  response: SealingResponse,
  signer: Uint8Array,
  { appId, legacy, now }: SealingKeyRequest,
): Recipient {
  const publicKey = response.hex('public_key', 32);
  const timestamp = response.integer('timestamp', Number.MAX_SAFE_INTEGER);
  const { rootEpoch = 0, appEpoch = 0 } = epochsOf(response);
  const message = Buffer.concat([uint32(rootEpoch), uint32(appEpoch), publicKey, uint64(timestamp)]);
  const digest = legacy
    ? messageDigest(SIGNED_MESSAGE_PREFIX.envEncryptKey, appId, timestamped(timestamp, publicKey))
    : messageDigest(SIGNED_MESSAGE_PREFIX.sealedEnvKey, appId, message);
  if (!isSignedBy(signer, response.hex(legacy ? 'signature_v1' : 'signature', 65), digest))
    throw new KmsClientError(
      'KMS_NOT_TRUSTED',
      'the public key is not signed by the pinned root for this application, which may be on a later root',
    );
  const age = Math.round(now - timestamp);
  if (age > MAX_AGE_SECONDS || -age > MAX_SKEW_SECONDS)
    throw new KmsClientError(
      'KMS_NOT_TRUSTED',
      `the public key was signed ${Math.abs(age)} s ${age > 0 ? 'ago' : 'in the future'}: check both clocks`,
    );
  return { publicKey, epochs: legacy ? null : { rootEpoch, appEpoch } };
}

function isSignedBy(signer: Uint8Array, signature: Uint8Array, digest: Uint8Array): boolean {
  try {
    return equalBytes(recoverSecp256k1(signature, digest), signer);
  } catch {
    return false;
  }
}
