// What the boot flow asks of the KMS (notes/guest-agent.md section 13.1, notes/epochs.md sections 6.2 and 14). It never
// tells the KMS which root the application pins.
import { randomBytes, X509Certificate } from 'node:crypto';
import type { EvidenceSource } from '../../../../src/attestation/evidence/evidence-source.ts';
import { unverifiedAppInfo } from '../../../../src/attestation/evidence/measurements.ts';
import { decodeSentEvidence, evidenceInCertificate } from '../../../../src/attestation/ra-tls/sent-evidence.ts';
import { makeClientCertificate } from '../../../../src/client/temp-ca-certificate.ts';
import { keyRequestFields } from './formats.ts';
import { atFirstOf, call, type Tls } from './prpc.ts';
import { sharedJson, sysConfig } from './shared-files.ts';
import { extensionOf } from './webpki.ts';

export interface Epochs {
  readonly root_epoch: number;
  readonly app_epoch: number;
}

export type Keys = Readonly<Record<string, unknown>>;

export interface ProvidedKeys {
  /** The contents of .appkeys.json. */
  readonly file: Keys;
  /** The payload of the event `key-provider`. */
  readonly provider: { readonly name: string; readonly id: string };
  readonly osImageHash?: string;
  /** The measurement in the KMS's certificate, if that has evidence. */
  readonly mrKms?: Uint8Array;
  /** Only from a KMS, and not in dstack 0.5. */
  readonly epochs?: Epochs;
}

interface TempCa {
  readonly tmp_ca_key?: string;
  readonly tmp_ca_cert?: string;
}

export interface KeysFile {
  readonly ca_cert: string;
  readonly gateway_app_id: string;
  readonly key_provider: { readonly Kms: TempCa & { readonly url: string } };
}

export const epochsOf = ({ root_epoch = 0, app_epoch = 0 }: Partial<Epochs>): Epochs => ({ root_epoch, app_epoch });

/** Has fresh evidence, and is self-signed unless there is a temporary CA. */
async function identity(evidence: EvidenceSource, { tmp_ca_cert, tmp_ca_key = '' }: TempCa = {}): Promise<Tls> {
  const issuer = tmp_ca_cert === undefined ? null : { tempCaCert: tmp_ca_cert, tempCaKey: tmp_ca_key, caCert: '' };
  const { key, cert } = await makeClientCertificate(issuer, {
    evidence,
    clock: () => Date.now() / 1000,
    random: randomBytes,
  });
  return { key, cert };
}

async function getAppKey(url: string, tls: Tls, fields: object = {}) {
  const message = { api_version: 1, vm_config: sysConfig().vm_config, ...fields };
  const result = await call<Keys>(`${url}/GetAppKey`, message, tls);
  const usage = extensionOf(result.server, 'specialUsage').toString();
  if (usage !== 'kms:rpc') throw new Error(`Invalid server cert usage: ${usage}`);
  return result;
}

function provided(answer: Keys, anchor: string, kms: object, ...more: readonly string[]): ProvidedKeys {
  const pubkey = new X509Certificate(anchor).publicKey.export({ type: 'spki', format: 'der' }).toString('hex');
  const names = ['disk_crypt_key', 'env_crypt_key', 'k256_key', 'k256_signature', 'gateway_app_id', ...more];
  const keys = Object.fromEntries(names.map((name) => [name, answer[name]]));
  return {
    file: { ...keys, ca_cert: anchor, key_provider: { Kms: { ...kms, pubkey } } },
    provider: { name: 'kms', id: pubkey },
    osImageHash: String(answer['os_image_hash'] ?? ''),
  };
}

/** The root is that of an anonymous call. The one that comes with the keys is ignored. */
async function withoutEpochs(url: string, evidence: EvidenceSource): Promise<ProvidedKeys> {
  const shown = await call<Record<'ca_cert' | 'temp_ca_cert' | 'temp_ca_key', string>>(`${url}/GetTempCaCert`, {});
  const { ca_cert: anchor, temp_ca_cert, temp_ca_key } = shown.answer;
  const tempCa = { tmp_ca_cert: temp_ca_cert, tmp_ca_key: temp_ca_key };
  const { answer, server } = await getAppKey(url, { ...(await identity(evidence, tempCa)), anchor });
  const sent = evidenceInCertificate(server.raw, null);
  const measured = sent && { mrKms: unverifiedAppInfo(decodeSentEvidence(sent), { view: 'runtime' }).mrAggregated };
  return { ...provided(answer, anchor, { url, ...tempCa }), ...measured };
}

/** The root comes with the keys, and must itself have signed the KMS's certificate. */
async function withEpochs(url: string, evidence: EvidenceSource, pin?: number): Promise<ProvidedKeys> {
  const { answer, server } = await getAppKey(url, await identity(evidence), keyRequestFields({ app_epoch: pin }));
  const anchor = String(answer['ca_cert']);
  if (!server.verify(new X509Certificate(anchor).publicKey))
    throw new Error('ca_cert did not sign the TLS certificate');
  const epochs = epochsOf(answer);
  if (pin !== undefined && epochs.app_epoch !== pin) throw new Error('the KMS answered with another app epoch');
  return { ...provided(answer, anchor, { url, ...epochs }, 'sealed_env_key'), epochs };
}

/** @param pin the app epoch that the host has put into `mr_config` */
export function fromKms(evidence: EvidenceSource, knowsEpochs: boolean, pin?: number): Promise<ProvidedKeys> {
  return atFirstOf(sysConfig().kms_urls, 'Failed to get app keys from KMS', (url) =>
    knowsEpochs ? withEpochs(url, evidence, pin) : withoutEpochs(url, evidence),
  );
}

/** Every later call goes to the address that gave the keys, and trusts only the root of the boot. */
export async function kmsOfBoot(evidence: EvidenceSource): Promise<{ readonly url: string; readonly tls: Tls }> {
  const { ca_cert: anchor, key_provider } = sharedJson<KeysFile>('.appkeys.json');
  return { url: key_provider.Kms.url, tls: { ...(await identity(evidence, key_provider.Kms)), anchor } };
}

/** The keys of the epochs that a disk or a sealed file records. */
export async function keysAt(
  recorded: Epochs,
  { file, epochs }: ProvidedKeys,
  evidence: EvidenceSource,
): Promise<Keys> {
  const isRecorded = (one: Epochs): boolean =>
    one.root_epoch === recorded.root_epoch && one.app_epoch === recorded.app_epoch;
  if (epochs === undefined || isRecorded(epochs)) return file;
  if (recorded.root_epoch > epochs.root_epoch || recorded.app_epoch > epochs.app_epoch)
    throw new Error(`the recorded epochs ${JSON.stringify(recorded)} are above those of the KMS`);
  const { url, tls } = await kmsOfBoot(evidence);
  const { answer } = await getAppKey(url, tls, keyRequestFields(recorded));
  if (!isRecorded(epochsOf(answer))) throw new Error('the KMS answered with other epochs');
  return answer;
}
