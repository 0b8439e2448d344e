import { createHash, randomBytes } from 'node:crypto';
import { mkdtempSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import type { createKmsApp } from '../../src/app/kms/kms.ts';
import { encodeAttestation } from '../../src/attestation/wire/decode.ts';
import { stripForCertificate } from '../../src/attestation/wire/strip.ts';
import { parseKmsConfig } from '../../src/kms/config/kms-config.ts';
import { makeProof, type ProofKey } from '../../src/lib/crypto/key-proof.ts';
import { randomP256Key } from '../../src/lib/crypto/p256.ts';
import { p256KeyFromPem, p256KeyToPem } from '../../src/lib/crypto/p256-pem.ts';
import { certificateReportData } from '../../src/lib/crypto/report-data.ts';
import type { EvidenceSource } from '../../src/attestation/evidence/evidence-source.ts';
import { createDevelopmentNitro, developmentPcrs } from '../../src/simulator/nitro/nitro-platform.ts';
import { DEVELOPMENT_ROOT_FILES, developmentRootFiles } from '../../src/simulator/roots.ts';
import { developmentSnpMinimum } from '../../src/simulator/snp/snp-machine.ts';
import { developmentBoot } from '../../src/simulator/tdx/tdx-boot-log.ts';
import {
  createDevelopmentTdx,
  type DevelopmentTdx,
  type DevelopmentTdxOptions,
} from '../../src/simulator/tdx/tdx-platform.ts';
import { recordingJson } from '../../src/attestation/recording.ts';
import { vendorAnswers } from '../../src/simulator/vendor-answers.ts';
import { loadCertificateAuthority } from '../../src/lib/x509/certificate-authority.ts';
import { certificatePem } from '../../src/lib/x509/pem.ts';
import { issueRaClient } from '../../src/lib/x509/profiles.ts';
import { defaultValidity } from '../../src/lib/x509/validity.ts';
import { type ClientIdentity, TlsClient } from './tls-client.ts';

/** Unix seconds. TLS checks certificates at the machine's time; evidence is checked at this one. */
/** Well behind the real clock, so that a test which confuses the two fails always, and not only late in a slow run. */
export const NOW = Math.floor(Date.now() / 1000) - 900;
export const clock = (): number => NOW;

export const IMAGE = createHash('sha256').update('image of the test applications').digest();
export const SEED = createHash('sha256').update('seed of the test machines').digest();

export interface Workspace {
  readonly directory: string;
  readonly keys: string;
  readonly policyFile: string;
  /** `core.…` of the configuration. Listeners use any free port of localhost. */
  readonly core: Record<string, unknown>;
}

/** Made once: signing them takes a tenth of a second. */
const VENDOR_FILES = {
  ...developmentRootFiles(SEED),
  'sev-snp-minimum.json': JSON.stringify(developmentSnpMinimum()),
  'collateral.json': recordingJson(vendorAnswers(SEED, { now: NOW })),
};

/** Writes all files that the operator of a development KMS prepares before its first start, except the policy file. */
export function createWorkspace(): Workspace {
  const directory = mkdtempSync(join(tmpdir(), 'dev-kms-'));
  const at = (name: string): string => join(directory, name);
  writeFileSync(at('seed'), `${SEED.toString('hex')}\n`, { mode: 0o600 });
  writeFileSync(at('images.json'), JSON.stringify({ [IMAGE.toString('hex')]: [launchMeasurements(IMAGE)] }));
  for (const [name, text] of Object.entries(VENDOR_FILES)) writeFileSync(at(name), text, { mode: 0o644 });
  return {
    directory,
    keys: at('keys'),
    policyFile: at('policy.json'),
    core: {
      cert_dir: at('keys'),
      // By default it is in the key directory, of which tests compare the files.
      admin: { socket: at('admin.sock') },
      image: { known_measurements: at('images.json') },
      auth_api: { type: 'file', file: { path: at('policy.json') } },
      onboard: { address: '127.0.0.1', port: 0 },
      evidence: { source: 'development', seed_file: at('seed') },
      attestation: {
        insecure_allow_external_trust_anchors: true,
        collateral_file: at('collateral.json'),
        sev_snp_tcb_requirements_file: at('sev-snp-minimum.json'),
        root_ca: Object.fromEntries(Object.entries(DEVELOPMENT_ROOT_FILES).map(([key, file]) => [key, at(file)])),
      },
    },
  };
}

export function configOf({ core }: Workspace, more: Record<string, unknown> = {}): Parameters<typeof createKmsApp>[0] {
  return parseKmsConfig({ rpc: { address: '127.0.0.1', port: 0 }, core: { ...core, ...more } }, 'test configuration');
}

export function launchMeasurements(image: Uint8Array): Record<'mrtd' | 'rtmr0' | 'rtmr1' | 'rtmr2', string> {
  const hex = (bytes: Uint8Array): string => Buffer.from(bytes).toString('hex');
  const { mrTd, rtmrs } = developmentBoot(image);
  return { mrtd: hex(mrTd), rtmr0: hex(rtmrs[0]), rtmr1: hex(rtmrs[1]), rtmr2: hex(rtmrs[2]) };
}

export interface TestApp {
  readonly appId: Buffer;
  readonly composeHash: Buffer;
}

export function testApp(name: string): TestApp {
  const composeHash = createHash('sha256').update(name).digest();
  return { composeHash, appId: composeHash.subarray(0, 20) };
}

/** A TDX machine of the seed, running `app`. */
export function machineOf(app: TestApp, more: Partial<DevelopmentTdxOptions> = {}): DevelopmentTdx {
  const { appId, composeHash } = app;
  const boot = { appId, composeHash, instanceId: Buffer.alloc(20, 0x10), keyProvider: null, storageFs: '' };
  return createDevelopmentTdx({ seed: SEED, clock, app: boot, imageHash: IMAGE, vmConfig: null, ...more });
}

/** A Nitro Enclave of the seed that claims to be `app`. */
export function enclaveOf(app: TestApp, pcrs: readonly Uint8Array[] = developmentPcrs(IMAGE)): EvidenceSource {
  return createDevelopmentNitro({ seed: SEED, clock, pcrs, appId: app.appId });
}

/**
 * An RA-TLS client certificate with evidence of `machine`, under the temporary CA of the KMS on `port`.
 * @param proofKey for a machine that has booted
 */
export async function attestedIdentity(
  port: number,
  machine: EvidenceSource,
  proofKey?: ProofKey,
): Promise<NonNullable<ClientIdentity>> {
  const anonymous = new TlsClient(port);
  const tempCa = (await anonymous.call('GetTempCaCert')).json();
  anonymous.close();
  const key = randomP256Key(randomBytes);
  const attestation = encodeAttestation(stripForCertificate(await machine.attest(certificateReportData(key.spki))));
  const validity = defaultValidity(NOW);
  const proof = proofKey && makeProof(proofKey, certificateReportData(key.spki), BigInt(validity.notAfter));
  const ca = loadCertificateAuthority(String(tempCa['temp_ca_cert']), p256KeyFromPem(String(tempCa['temp_ca_key'])));
  return {
    key: p256KeyToPem(key),
    cert: certificatePem(issueRaClient({ spki: key.spki, attestation, validity, proof }, ca)),
  };
}

export async function attestedClient(port: number, machine: EvidenceSource): Promise<TlsClient> {
  return new TlsClient(port, await attestedIdentity(port, machine));
}
