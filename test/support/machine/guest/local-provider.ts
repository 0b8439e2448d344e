// Stands in for the host's SGX key provider (spec/guest-agent.md sections 13 and 15).
import { execFileSync } from 'node:child_process';
import { createECDH, createHash, createPrivateKey } from 'node:crypto';
import { readFileSync, writeFileSync } from 'node:fs';
import type { ProvidedKeys } from './kms.js';
import { LOCAL_KEY_PROVIDER } from './launch.js';

/** The keys depend on all registers, and so on every byte of app-compose.json. */
export function fromLocalProvider(): ProvidedKeys {
  const folder = '/sys/devices/virtual/misc/tdx_guest/measurements';
  const registers = Buffer.concat([0, 1, 2, 3].map((index) => readFileSync(`${folder}/rtmr${index}:sha384`)));
  const derived = (purpose: string): Buffer => createHash('sha256').update(registers).update(purpose).digest();
  const curve = createECDH('prime256v1');
  curve.setPrivateKey(derived('application'));
  const point = curve.getPublicKey();
  const parts = { d: derived('application'), x: point.subarray(1, 33), y: point.subarray(33) };
  const jwk = Object.fromEntries(Object.entries(parts).map(([name, bytes]) => [name, bytes.toString('base64url')]));
  const key = createPrivateKey({ format: 'jwk', key: { kty: 'EC', crv: 'P-256', ...jwk } })
    .export({ format: 'pem', type: 'pkcs8' })
    .toString();
  writeFileSync('/run/app-root.key', key, { mode: 0o600 });
  const certify = ['req', '-x509', '-key', '/run/app-root.key', '-subj', '/CN=App Root Cert'];
  return {
    file: {
      disk_crypt_key: derived('disk').toString('hex'),
      env_crypt_key: '',
      k256_key: derived('k256').toString('hex'),
      k256_signature: '',
      gateway_app_id: '',
      ca_cert: execFileSync('openssl', certify, { encoding: 'utf8' }),
      key_provider: { Local: { key, mr: LOCAL_KEY_PROVIDER } },
    },
    provider: { name: 'local-sgx', id: LOCAL_KEY_PROVIDER },
  };
}
