import { X509Certificate } from 'node:crypto';
import { readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { describe, expect, it } from 'vitest';
import { createKmsApp, type KmsApp } from '../../../src/app/kms/kms.ts';
import type { EvidenceSource } from '../../../src/attestation/evidence/evidence-source.ts';
import { certificateCheck } from '../../../src/attestation/verdict/certificate.ts';
import { encodeAttestation } from '../../../src/attestation/wire/decode.ts';
import { runVerify } from '../../../src/cli/verify/command.ts';
import { hex } from '../../../src/lib/encoding/hex.ts';
import { developmentGcpPcr0 } from '../../../src/simulator/gcp/gcp-firmware.ts';
import { createDevelopmentGcpTdx } from '../../../src/simulator/gcp/gcp-tdx-platform.ts';
import { DEVELOPMENT_ROOT_FILES } from '../../../src/simulator/roots.ts';
import { parseCertificate } from '../../../src/lib/x509/certificate.ts';
import { EXTENSION_OID } from '../../../src/lib/x509/oids.ts';
import { parsePemChain } from '../../../src/lib/x509/pem.ts';
import { GCP_CONFIG, machineNamed } from '../../support/any-platform.ts';
import { cleanups } from '../../support/cleanups.ts';
import {
  attestedClient,
  clock,
  configOf,
  createWorkspace,
  IMAGE,
  machineOf,
  NOW,
  SEED,
  testApp,
  type Workspace,
} from '../../support/development-kms.ts';
import { DEVELOPMENT_GCP_PROJECT } from '../../../src/simulator/tpm/tpm-pki.ts';
import { bootstrapFirst } from '../../support/kms/first-root.ts';
import { openWindow } from '../../support/kms/admin-client.ts';
import { post, register, serving } from '../../support/kms/onboard-client.ts';
import { portOf } from '../../support/recorded-kms.ts';
import { onSocket, startAgent } from '../../support/running-agent.ts';
import { oneCheckOfCommand } from '../../support/verifier/one-check.ts';

// The dstack-cloud guides name an image after its kernel image, and their VM configuration says nothing else.

const VM_CONFIG = { spec_version: 2, os_image_hash: hex(IMAGE) };
const PCR0 = hex(developmentGcpPcr0());
const app = testApp('of the guides');
const kmsMachine = (): EvidenceSource => machineNamed('gcp-tdx', testApp('their KMS'), VM_CONFIG);

/** Its host names an image that it did not boot. */
const impostor = (vmConfig: object, who = app): EvidenceSource =>
  createDevelopmentGcpTdx({
    seed: SEED,
    clock,
    app: { ...who, instanceId: Buffer.alloc(20, 7), keyProvider: null, storageFs: '' },
    imageHash: IMAGE,
    vmConfig: JSON.stringify(vmConfig),
    ukiDigest: new Uint8Array(32).fill(0x22),
  });

async function startKms(workspace: Workspace, evidence: EvidenceSource, core = {}): Promise<KmsApp> {
  const kms = createKmsApp(
    configOf(workspace, { gcp_projects: [DEVELOPMENT_GCP_PROJECT], image: { gcp_pcr0: [PCR0] }, ...core }),
    { clock, evidence },
  );
  cleanups.push(() => kms.stop(500));
  await kms.start();
  return kms;
}

async function bootstrapped(workspace: Workspace, core = {}, evidence = kmsMachine()): Promise<number> {
  const kms = await startKms(workspace, evidence, core);
  await register(portOf(kms), workspace, [app], { platforms: ['gcp-tdx'] });
  expect(await bootstrapFirst(portOf(kms), workspace)).toMatchObject({ status: 200 });
  await post(portOf(kms), 'Finish', {});
  return serving(kms);
}

async function getKey(port: number, machine: EvidenceSource): Promise<Record<string, unknown>> {
  const client = await attestedClient(port, machine);
  const answer = (await client.call('GetKey', { name: 'n' })).json();
  client.close();
  return answer;
}

describe('machines of the dstack-cloud guides, with image verification on', () => {
  it('get keys, unless they booted another kernel image', async () => {
    const port = await bootstrapped(createWorkspace());
    expect(await getKey(port, machineNamed('gcp-tdx', app, VM_CONFIG))).toHaveProperty('key');
    expect(await getKey(port, impostor(VM_CONFIG))).toMatchObject({
      error: expect.stringContaining(`the kernel image measured is ${'22'.repeat(32)}, not ${hex(IMAGE)}`),
    });
    expect(await getKey(port, impostor({ ...GCP_CONFIG, ...VM_CONFIG }))).toMatchObject({
      error: expect.stringContaining('is not that of the image'),
    });
  });

  it('provision an agent', async () => {
    const workspace = createWorkspace();
    // A simulated agent has no collateral for a KMS with a vTPM.
    const image = { known_measurements: join(workspace.directory, 'images.json'), gcp_pcr0: [PCR0] };
    const port = await bootstrapped(workspace, { auth_api: { type: 'dev' }, image }, machineOf(testApp('a KMS')));
    const root = new X509Certificate(readFileSync(join(workspace.keys, 'root-ca.crt')));
    const pin = root.publicKey.export({ type: 'spki', format: 'der' }).toString('hex');
    const core = { simulator: { machine: 'gcp-tdx', mock_attestation_seed: hex(SEED) } };
    const agent = await startAgent(
      {
        kmsUrls: [`https://localhost:${port}`],
        withKeys: false,
        compose: { key_provider: 'kms', key_provider_id: pin },
        sysConfig: { vm_config: JSON.stringify(VM_CONFIG) },
      },
      { default: { core: { ...core, ...anchorsOf(workspace) } } },
    );
    expect((await onSocket(agent, '/GetKey', { path: 'my-api-key' })).json['key']).toMatch(/^[0-9a-f]{64}$/);
    expect((await onSocket(agent, '/Info', {})).json['vm_config']).toBe(JSON.stringify(VM_CONFIG));

    // Outside `dstack dev`, the CA of an application has name constraints.
    const { json } = await onSocket(agent, '/GetTlsKey', { subject: 'app.example', usage_ra_tls: true });
    const chain = parsePemChain((json['certificate_chain'] as string[]).join(''), 3);
    expect(chain.some((der) => parseCertificate(der).extensions.has(EXTENSION_OID.nameConstraints))).toBe(true);
    expect(certificateCheck(chain, Date.now() / 1000)).toMatchObject({ tier: 'affirming' });
  });

  it('hand the root keys to each other', async () => {
    const [first, second, third] = [createWorkspace(), createWorkspace(), createWorkspace()];
    const request = { source_url: `https://localhost:${await bootstrapped(first)}/prpc`, domain: 'localhost' };
    await openWindow(first);
    const replica = await startKms(second, kmsMachine());
    writeFileSync(second.policyFile, readFileSync(first.policyFile));
    expect(await post(portOf(replica), 'Onboard', request)).toMatchObject({ status: 200 });
    const k256 = ({ keys }: Workspace): Buffer => readFileSync(join(keys, 'root-k256.key'));
    expect(k256(second)).toEqual(k256(first));

    const other = await startKms(third, impostor(VM_CONFIG, testApp('their KMS')), { auth_api: { type: 'dev' } });
    expect((await post(portOf(other), 'Onboard', request)).status).not.toBe(200);
  });

  it('pass `dstack verify --os-image`', async () => {
    const { directory } = createWorkspace();
    const verify = async (machine: EvidenceSource): Promise<readonly [number, string]> => {
      const evidence = encodeAttestation(await machine.attest(new Uint8Array(64)));
      const lines: string[] = [];
      const exit = await runVerify(
        {
          ...oneCheckOfCommand({}),
          file: 'evidence',
          collateral: join(directory, 'collateral.json'),
          at: null,
          roots: Object.values(DEVELOPMENT_ROOT_FILES).map((file) => join(directory, file)),
          reportData: null,
          json: false,
          osImage: hex(IMAGE),
          gcpPcr0: [PCR0],
        },
        {
          readFile: async (name) => (name === 'evidence' ? evidence : readFileSync(name)),
          now: () => NOW,
          out: (line) => void lines.push(line),
          err: (line) => void lines.push(line),
        },
      );
      return [exit, lines.join('\n')];
    };
    expect(await verify(machineNamed('gcp-tdx', app, VM_CONFIG))).toEqual([0, expect.stringContaining(hex(IMAGE))]);
    expect(await verify(impostor(VM_CONFIG))).toEqual([1, expect.stringContaining('IMAGE_HASH_MISMATCH')]);
  });
});

function anchorsOf({ core }: Workspace): Record<string, unknown> {
  const { root_ca } = core['attestation'] as Record<string, unknown>;
  return { insecure_allow_external_trust_anchors: true, root_ca };
}
