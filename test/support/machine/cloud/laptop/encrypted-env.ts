// What `dstack-cloud deploy` does with a project's .env (notes/guest-agent.md section 14).
import { execFileSync } from 'node:child_process';
import { createCipheriv, createPublicKey, diffieHellman, generateKeyPairSync, randomBytes } from 'node:crypto';

/** Like the real tool without a list of signers, this takes the key from whoever answers at the address. */
export function encryptedEnv(variables: ReadonlyMap<string, string>, appId: string, kmsUrl: string): Buffer {
  const call = ['--json', JSON.stringify({ app_id: appId }), `${kmsUrl}/prpc/GetAppEnvEncryptPubKey?json`];
  const answer = execFileSync('curl', ['-sSk', '--max-time', '10', ...call], { encoding: 'utf8' });
  const key = (JSON.parse(answer) as { public_key?: string }).public_key;
  if (key === undefined) throw new Error(`Failed to get encryption public key: ${answer}`);
  const x = Buffer.from(key, 'hex').toString('base64url');
  const publicKey = createPublicKey({ format: 'jwk', key: { kty: 'OKP', crv: 'X25519', x } });
  const [own, nonce] = [generateKeyPairSync('x25519'), randomBytes(12)];
  const cipher = createCipheriv('aes-256-gcm', diffieHellman({ privateKey: own.privateKey, publicKey }), nonce);
  const plaintext = JSON.stringify({ env: [...variables].map(([name, value]) => ({ key: name, value })) });
  const sender = own.publicKey.export({ format: 'der', type: 'spki' }).subarray(-32);
  return Buffer.concat([sender, nonce, cipher.update(plaintext), cipher.final(), cipher.getAuthTag()]);
}
