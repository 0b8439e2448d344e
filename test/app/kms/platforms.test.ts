import { afterAll, describe, expect, it } from 'vitest';
import { createKmsApp, type KmsApp } from '../../../src/app/kms/kms.ts';
import { type Log, SILENT } from '../../../src/lib/log/log.ts';
import type { EvidenceSource } from '../../../src/attestation/evidence/evidence-source.ts';
import { developmentGcpImage } from '../../../src/simulator/gcp/gcp-image.ts';
import { createDevelopmentGcpTdx } from '../../../src/simulator/gcp/gcp-tdx-platform.ts';
import { createDevelopmentSnp } from '../../../src/simulator/snp/snp-platform.ts';
import {
  attestedClient,
  clock,
  configOf,
  createWorkspace,
  IMAGE,
  SEED,
  testApp,
} from '../../support/development-kms.ts';
import { everyPlatform, GCP_CONFIG, machineNamed, PLATFORMS } from '../../support/any-platform.ts';
import { portOf } from '../../support/recorded-kms.ts';

const hex = (bytes: Uint8Array): string => Buffer.from(bytes).toString('hex');
const app = testApp('on any platform');
const image = developmentGcpImage(IMAGE);
const started: KmsApp[] = [];
/** Audit records of successful calls. */
const audited: Record<string, unknown>[] = [];
const log: Log = { ...SILENT, info: (fields) => void audited.push(fields as Record<string, unknown>) };
afterAll(async () => void (await Promise.all(started.map((kms) => kms.stop(500)))));

/** A KMS whose policy allows everybody, so that only its own verification can refuse. */
async function startKms(core: Record<string, unknown> = {}): Promise<number> {
  const workspace = createWorkspace();
  const kms = createKmsApp(configOf(workspace, { ...everyPlatform(workspace), auth_api: { type: 'dev' }, ...core }), {
    clock,
    log,
  });
  started.push(kms);
  await kms.start();
  return portOf(kms);
}

async function getKey(port: number, evidence: EvidenceSource): Promise<Record<string, unknown>> {
  const client = await attestedClient(port, evidence);
  const answer = (await client.call('GetKey', { name: 'n' })).json();
  client.close();
  return answer;
}

describe('a KMS with the answers of every vendor', () => {
  it('gives an application the same key on every platform', async () => {
    const port = await startKms();
    const keys = [];
    for (const name of PLATFORMS) keys.push((await getKey(port, machineNamed(name, app)))['key']);
    expect(keys[0]).toMatch(/^[0-9a-f]{64}$/);
    expect(new Set(keys).size).toBe(1);
    const callers = audited
      .filter(({ procedure }) => procedure === 'dstack.kms.v1.KMS/GetKey')
      .map(({ appId }) => appId);
    expect(callers).toEqual(Array(5).fill(hex(app.appId)));
  });

  it('gives none to a machine that booted another image than it names', async () => {
    const port = await startKms();
    const launched = { ...app, instanceId: Buffer.alloc(20, 7), keyProvider: null, storageFs: '' };
    const other = new Uint8Array(32).fill(0x22);
    const gcp = createDevelopmentGcpTdx({
      seed: SEED,
      clock,
      app: launched,
      imageHash: image.osImageHash,
      vmConfig: JSON.stringify(GCP_CONFIG),
      ukiDigest: other,
    });
    const snp = createDevelopmentSnp({
      seed: SEED,
      app: launched,
      imageHash: other,
      vmConfig: JSON.stringify({ os_image_hash: hex(IMAGE) }),
    });
    for (const evidence of [gcp, snp]) expect(await getKey(port, evidence)).toMatchObject({ code: 'UNAUTHORIZED' });
  });

  it('gives none to a machine whose image nothing is known of', async () => {
    const port = await startKms();
    expect(await getKey(port, machineNamed('sev-snp', app, { os_image_hash: '22'.repeat(32) }))).toMatchObject({
      code: 'UNAUTHORIZED',
    });
  });

  it('gives none to a GCP machine with firmware that is not known', async () => {
    const port = await startKms({ image: { gcp_pcr0: ['00'.repeat(32)] } });
    expect(await getKey(port, machineNamed('gcp-tdx', app))).toMatchObject({ code: 'UNAUTHORIZED' });
  });

  it.each([
    ['nitro-tpm', { aws_nitro_tpm_key_release: undefined }, 'aws nitro-tpm', 'nitro-enclave'],
    ['nitro-enclave', { nitro_enclave_key_release: false }, 'aws nitro enclave', 'nitro-tpm'],
  ] as const)('gives none to %s with %o', async (name, core, gate, other) => {
    const port = await startKms(core);
    expect(await getKey(port, machineNamed(name, app))).toMatchObject({
      error: expect.stringContaining(`${gate} key release is not enabled`),
    });
    expect(await getKey(port, machineNamed(other, app))).toHaveProperty('key');
  });

  it('gives none to a NitroTPM guest without the document of its image', async () => {
    expect(await getKey(await startKms(), machineNamed('nitro-tpm', app, { os_image_hash: hex(IMAGE) }))).toMatchObject(
      {
        error: expect.stringContaining('has no aws_measurement'),
      },
    );
  });

  it('gives none to SEV-SNP guests unless told to', async () => {
    const port = await startKms({ sev_snp_key_release: false });
    expect(await getKey(port, machineNamed('sev-snp', app))).toMatchObject({ code: 'UNAUTHORIZED' });
    expect(await getKey(port, machineNamed('tdx', app))).toHaveProperty('key');
  });
});
