import { generateKeyPairSync, randomBytes, sign, verify } from 'node:crypto';

const CURVES = { p256: ['P-256', 'sha256'], p384: ['P-384', 'sha384'] } as const;

/** @returns a function that checks so many signatures with `node:crypto`, whose keys are imported already */
export function signatureChecks(counts: Partial<Record<keyof typeof CURVES, number>>): () => void {
  const checks = Object.entries(counts).flatMap(([curve, length]) => {
    const [namedCurve, hash] = CURVES[curve as keyof typeof CURVES];
    const { privateKey, publicKey } = generateKeyPairSync('ec', { namedCurve });
    const message = randomBytes(600);
    const signature = sign(hash, message, privateKey);
    return Array.from({ length }, () => (): boolean => verify(hash, message, publicKey, signature));
  });
  return () => {
    if (!checks.every((check) => check())) throw new Error('a signature is not valid');
  };
}
