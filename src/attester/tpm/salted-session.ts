import { createHash, createHmac, createPublicKey, publicEncrypt, randomBytes } from 'node:crypto';
import { uint32 } from '../../lib/encoding/bytes.ts';
import { readOrFail } from '../device-failure.ts';
import type { TpmClient } from './client.ts';
import { TPM_ALG, TPM_CC, TPM_RH } from './constants.ts';
import { createEndorsementPrimary, flushContext } from './context.ts';
import { type TpmCommand, tpmSized, tpmU16 } from './marshal.ts';
import { thenRelease } from './release.ts';

const MODULUS_BYTES = 256;
const NONCE_BYTES = 64;
const SALT_BYTES = 32;
const TPM_SE_HMAC = Buffer.of(0);
const CONTINUE_SESSION = Buffer.of(1);

/** The RSA-2048 endorsement key of the TCG EK Credential Profile: its TPMT_PUBLIC up to the modulus. */
const EK_PARAMETERS = Buffer.concat([
  tpmU16(TPM_ALG.rsa),
  tpmU16(TPM_ALG.sha256),
  // fixedTPM, fixedParent, sensitiveDataOrigin, adminWithPolicy, restricted, decrypt
  uint32(0x0003_00b2),
  tpmSized(Buffer.from('837197674484b3f81a90cc8d46a5d724fd52d76e06520b64f2a1da1b331469aa', 'hex')),
  ...[TPM_ALG.aes, 128, TPM_ALG.cfb, TPM_ALG.null, 8 * MODULUS_BYTES].map(tpmU16),
  // The default exponent, 65537.
  uint32(0),
]);

/** An unbound HMAC session with SHA-512. It authorizes one command: the TPM then changes its nonce. */
export interface SaltedSession {
  readonly handle: number;
  readonly key: Uint8Array;
  readonly nonceTpm: Uint8Array;
}

/**
 * Runs `work` with a session whose salt is encrypted to the endorsement key, and flushes both afterwards
 * (notes/attestation.md section 1.8).
 * @throws EvidenceSourceError
 */
export async function withSaltedSession<T>(tpm: TpmClient, work: (session: SaltedSession) => Promise<T>): Promise<T> {
  const ek = await createEndorsementPrimary(tpm, Buffer.concat([EK_PARAMETERS, tpmSized(Buffer.alloc(MODULUS_BYTES))]));
  return thenRelease(tpm, flushContext(ek), async () => {
    const session = await start(tpm, ek);
    return thenRelease(tpm, flushContext(session.handle), () => work(session));
  });
}

/**
 * Authorizes a command with the session.
 * @param entity.names the names of the command's handles, in their order
 * @param entity.password authorization value of the first handle
 */
export function authorize(
  { handle, key, nonceTpm }: SaltedSession,
  command: Omit<TpmCommand, 'authorized'>,
  { names, password }: { readonly names: readonly Uint8Array[]; readonly password: Uint8Array },
): TpmCommand {
  const nonceCaller = randomBytes(NONCE_BYTES);
  const cpHash = createHash('sha512')
    .update(Buffer.concat([uint32(TPM_CC[command.name]), ...names, ...command.parameters]))
    .digest();
  const mac = hmac(Buffer.concat([key, password]), cpHash, nonceCaller, nonceTpm, CONTINUE_SESSION);
  return {
    ...command,
    authorized: Buffer.concat([uint32(handle), tpmSized(nonceCaller), CONTINUE_SESSION, tpmSized(mac)]),
  };
}

async function start(tpm: TpmClient, ek: number): Promise<SaltedSession> {
  const [salt, nonceCaller] = [randomBytes(SALT_BYTES), randomBytes(NONCE_BYTES)];
  const parameters = [
    tpmSized(nonceCaller),
    tpmSized(encryptSalt(salt, await modulusOf(tpm, ek))),
    TPM_SE_HMAC,
    tpmU16(TPM_ALG.null),
    tpmU16(TPM_ALG.sha512),
  ];
  return tpm.run({ name: 'startAuthSession', handles: [ek, TPM_RH.null], authorized: false, parameters }, (reader) => {
    const handle = reader.u32();
    const nonceTpm = reader.sized(NONCE_BYTES, 'nonce');
    // KDFa for 512 bits, which is one block.
    return { handle, nonceTpm, key: hmac(salt, uint32(1), Buffer.from('ATH\0'), nonceTpm, nonceCaller, uint32(512)) };
  });
}

function modulusOf(tpm: TpmClient, ek: number): Promise<Uint8Array> {
  return tpm.run({ name: 'readPublic', handles: [ek], authorized: false, parameters: [] }, (reader) => {
    reader.u16();
    reader.take(EK_PARAMETERS.length);
    return reader.sized(MODULUS_BYTES, 'modulus');
  });
}

function encryptSalt(salt: Uint8Array, modulus: Uint8Array): Buffer {
  return readOrFail('the endorsement key of the TPM is not a usable RSA key', () => {
    const key = createPublicKey({
      format: 'jwk',
      key: { kty: 'RSA', n: Buffer.from(modulus).toString('base64url'), e: 'AQAB' },
    });
    return publicEncrypt({ key, oaepHash: 'sha256', oaepLabel: Buffer.from('SECRET\0') }, salt);
  });
}

function hmac(key: Uint8Array, ...parts: readonly Uint8Array[]): Buffer {
  return createHmac('sha512', key).update(Buffer.concat(parts)).digest();
}
