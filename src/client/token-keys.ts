import { secp256k1 } from '@noble/curves/secp256k1.js';
import { keccak_256 } from '@noble/hashes/sha3.js';
import { NO_ISSUER, TOKEN_KEY_PREFIX } from '../lib/crypto/jwt-svid.ts';
import type { ResponseOf } from './messages.ts';
import { KmsClientError } from '../lib/errors/kms-client-error.ts';
import { openPinnedCall } from './pinned-call.ts';

export interface TokenKeys {
  readonly issuer: string;
  /** In the order of the KMS. */
  readonly keys: readonly TokenKey[];
}

export interface TokenKey {
  /** SubjectPublicKeyInfo, DER. */
  readonly publicKey: Uint8Array;
  readonly rootEpoch: number;
  readonly state: 'retired' | 'signing' | 'pending';
}

const MAX_KEYS = 64;
const MAX_EPOCH = 0xffff_ffff;

/**
 * The keys that verify the tokens of a KMS (spec/identity.md section 4).
 * @param pin SubjectPublicKeyInfo of its current root CA
 * @throws KmsClientError
 */
export async function fetchTokenKeys(url: string, pin: Uint8Array): Promise<TokenKeys> {
  const kms = await openPinnedCall(url, pin);
  const bundle = await kms.call('GetIdentityBundle').catch((cause: unknown) => {
    if (!(cause instanceof KmsClientError) || cause.code !== 'KMS_REFUSED') throw cause;
    // Upstream's KMS sends no code.
    if ((cause.kmsCode ?? 'NOT_FOUND') !== 'NOT_FOUND') throw cause;
    throw new KmsClientError('KMS_REFUSED', `${url} is not the main port of a KMS of dstack-node`, {
      cause,
    });
  });
  // After the bundle, for which the KMS has asked its policy.
  if ((await kms.call('GetMeta')).boolean('lacks_registered_root', false))
    throw new KmsClientError(
      'KMS_REFUSED',
      `${url} lacks the registered root, and so its token key: fetch that root there, or ask a replica that has it`,
    );
  return verifyTokenKeys(bundle, kms.signer);
}

function verifyTokenKeys(bundle: ResponseOf<'GetIdentityBundle'>, signer: Uint8Array): TokenKeys {
  const published = bundle.optionalObject('token_issuer');
  if (published === null) throw new KmsClientError('KMS_REFUSED', NO_ISSUER);
  const issuer = published.string('url');
  const current = bundle.integer('root_epoch', MAX_EPOCH);
  const keys = published.objects('keys', MAX_KEYS).map((key): TokenKey => {
    const publicKey = key.hex('public_key', 91);
    const rootEpoch = key.integer('root_epoch', MAX_EPOCH);
    if (!isEndorsed(publicKey, issuer, key.hex('signature', 65), signer))
      throw new KmsClientError(
        'KMS_NOT_TRUSTED',
        `the token key of root epoch ${rootEpoch} is not signed by the pinned root for this issuer`,
      );
    if (rootEpoch === current) return { publicKey, rootEpoch, state: 'signing' };
    return { publicKey, rootEpoch, state: rootEpoch < current ? 'retired' : 'pending' };
  });
  if (!keys.some(({ state }) => state === 'signing')) throw published.refusal('keys', 'lacks the key that signs now');
  return { issuer, keys };
}

/** Without the native secp256k1 library, which the machine of a web server may lack. All of these values are public. */
function isEndorsed(publicKey: Uint8Array, issuer: string, signature: Uint8Array, signer: Uint8Array): boolean {
  const digest = keccak_256(Buffer.concat([Buffer.from(`${TOKEN_KEY_PREFIX}:`), publicKey, Buffer.from(issuer)]));
  return secp256k1.verify(signature.subarray(0, 64), digest, signer, { prehash: false });
}
