// Stand in for the key providers that need no KMS (notes/guest-agent.md sections 13 and 15). Each key depends on what
// docs/reference/hosts.md says, and on nothing else.
import { execFileSync } from 'node:child_process';
import { createECDH, createHash, createPrivateKey, createPublicKey } from 'node:crypto';
import { writeFileSync } from 'node:fs';
import type { PlatformEvidence } from '../../../../src/attestation/evidence/attestation.ts';
import { tdReportOf } from '../../../../src/attestation/tdx/quote.ts';
import type { ProvidedKeys } from './kms.ts';
import { readLaunch } from './launch.ts';

/** Gramine's sealing key is that of one processor, its present security version and the provider's own enclave. */
export function fromLocalProvider(platform: PlatformEvidence): ProvidedKeys {
  if (platform.kind !== 'tdx') throw new Error('only a dstack host has a local key provider');
  const { name, cpuSvn, keyProvider: mr } = readLaunch().host;
  const { mrTd, rtmrs } = tdReportOf(platform.quote);
  const { key, file } = fromSeed(Buffer.from(`${name} ${cpuSvn} ${mr}`), mrTd, ...rtmrs);
  return { file: { ...file, key_provider: { Local: { key, mr } } }, provider: { name: 'local-sgx', id: mr } };
}

/** The vTPM keeps a seed, sealed to three PCRs. */
export function fromTpm(platform: PlatformEvidence): ProvidedKeys {
  if (platform.kind !== 'gcp-tdx') throw new Error('this machine has no TPM');
  const pcrs = platform.tpmQuote.pcrValues.filter(({ index }) => [0, 2, 14].includes(index));
  if (pcrs.length !== 3) throw new Error('the quote lacks a PCR');
  const { key, pubkey, file } = fromSeed(Buffer.from(readLaunch().vtpm), ...pcrs.map(({ value }) => value));
  return { file: { ...file, key_provider: { Tpm: { key, pubkey } } }, provider: { name: 'tpm', id: pubkey } };
}

function fromSeed(...seed: readonly Uint8Array[]) {
  const derived = (purpose: string): Buffer =>
    createHash('sha256').update(Buffer.concat(seed)).update(purpose).digest();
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
    key,
    pubkey: createPublicKey(key).export({ format: 'der', type: 'spki' }).toString('hex'),
    file: {
      disk_crypt_key: derived('disk').toString('hex'),
      env_crypt_key: '',
      k256_key: derived('k256').toString('hex'),
      k256_signature: '',
      gateway_app_id: '',
      ca_cert: execFileSync('openssl', certify, { encoding: 'utf8' }),
    },
  };
}
