// Where the boot flow gets the contents of .appkeys.json (spec/guest-agent.md sections 13.1 to 13.4 and 15).
import { execFileSync } from 'node:child_process';
import { createECDH, createHash, createPrivateKey, randomBytes, X509Certificate } from 'node:crypto';
import { once } from 'node:events';
import { readFileSync, writeFileSync } from 'node:fs';
import type { IncomingMessage } from 'node:http';
import { request, type RequestOptions } from 'node:https';
import { text } from 'node:stream/consumers';
import type { EvidenceSource } from '../../../../src/attestation/evidence/evidence-source.js';
import { makeClientCertificate } from '../../../../src/client/temp-ca-certificate.js';
import { LOCAL_KEY_PROVIDER } from './launch.js';

export interface ProvidedKeys {
  readonly file: Readonly<Record<string, unknown>>;
  /** The payload of the event `key-provider`. */
  readonly provider: { readonly name: string; readonly id: string };
  readonly osImageHash?: string;
}

export interface KmsRequest {
  readonly evidence: EvidenceSource;
  readonly vmConfig: string;
  /** True from dstack 0.6.4. */
  readonly knowsEpochs: boolean;
}

async function call(url: string, message: object, tls: RequestOptions): Promise<Record<string, string>> {
  const sent = request(`${url}?json`, { ...tls, method: 'POST', agent: false, timeout: 60_000 });
  sent.on('timeout', () => sent.destroy(new Error(`${url} does not answer`)));
  const [response] = (await once(sent.end(JSON.stringify(message)), 'response')) as [IncomingMessage];
  const body = await text(response);
  if (response.statusCode !== 200) throw new Error(`${url}: ${body}`);
  return JSON.parse(body) as Record<string, string>;
}

async function fromOneKms(base: string, { evidence, vmConfig, knowsEpochs }: KmsRequest): Promise<ProvidedKeys> {
  const url = `${base}/prpc`;
  const temporary = await call(`${url}/GetTempCaCert`, {}, { rejectUnauthorized: false });
  const { temp_ca_cert: tempCaCert = '', temp_ca_key: tempCaKey = '', ca_cert: caCert = '' } = temporary;
  const surroundings = { evidence, clock: () => Date.now() / 1000, random: randomBytes };
  const { key, cert } = await makeClientCertificate(
    knowsEpochs ? null : { tempCaCert, tempCaKey, caCert },
    surroundings,
  );
  const answer = await call(`${url}/GetAppKey`, { api_version: 1, vm_config: vmConfig }, { key, cert, ca: caCert });
  const pubkey = new X509Certificate(caCert).publicKey.export({ type: 'spki', format: 'der' }).toString('hex');
  const names = ['disk_crypt_key', 'env_crypt_key', 'k256_key', 'k256_signature', 'gateway_app_id'];
  const more = knowsEpochs
    ? { root_epoch: answer['root_epoch'] ?? 0, app_epoch: answer['app_epoch'] ?? 0 }
    : { tmp_ca_key: tempCaKey, tmp_ca_cert: tempCaCert };
  return {
    file: {
      ...Object.fromEntries([...names, ...(knowsEpochs ? ['sealed_env_key'] : [])].map((name) => [name, answer[name]])),
      ca_cert: caCert,
      key_provider: { Kms: { url, pubkey, ...more } },
    },
    provider: { name: 'kms', id: pubkey },
    osImageHash: answer['os_image_hash'] ?? '',
  };
}

/** Each address is tried once. */
export async function fromKms(urls: readonly string[], wanted: KmsRequest): Promise<ProvidedKeys> {
  const errors: unknown[] = [];
  for (const url of urls) {
    try {
      return await fromOneKms(url, wanted);
    } catch (error) {
      errors.push(error);
    }
  }
  throw new Error(`Failed to get app keys from KMS: ${errors[0] ?? 'No KMS URLs are set'}`);
}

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
