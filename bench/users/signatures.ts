import { generateKeyPairSync, type KeyObject, randomBytes, sign, verify } from 'node:crypto';
import secp256k1 from 'secp256k1';

type Check = () => boolean;

function inOpenSsl(
  hash: string | null,
  { privateKey, publicKey }: Record<'privateKey' | 'publicKey', KeyObject>,
): Check {
  const message = randomBytes(256);
  const signature = sign(hash, message, privateKey);
  return () => verify(hash, message, publicKey, signature);
}

const CHECKS = {
  p256: (): Check => inOpenSsl('sha256', generateKeyPairSync('ec', { namedCurve: 'P-256' })),
  p384: (): Check => inOpenSsl('sha384', generateKeyPairSync('ec', { namedCurve: 'P-384' })),
  ed25519: (): Check => inOpenSsl(null, generateKeyPairSync('ed25519')),
  secp256k1(): Check {
    const [digest, key] = [randomBytes(32), randomBytes(32)];
    const [{ signature }, publicKey] = [secp256k1.ecdsaSign(digest, key), secp256k1.publicKeyCreate(key, false)];
    return () => secp256k1.ecdsaVerify(signature, digest, publicKey);
  },
};

export type SignatureCounts = Partial<Record<keyof typeof CHECKS, number>>;

/** @returns a function that checks so many signatures, whose keys are imported already */
export function signatureChecks(counts: SignatureCounts): () => void {
  const checks = Object.entries(counts).flatMap(([kind, length]) =>
    Array.from({ length }, CHECKS[kind as keyof typeof CHECKS]),
  );
  return () => {
    if (!checks.every((check) => check())) throw new Error('a signature is not valid');
  };
}
