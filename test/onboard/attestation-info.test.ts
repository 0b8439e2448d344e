import { writeFileSync } from 'node:fs';
import { DEVELOPMENT_GCP_PROJECT } from '../../src/simulator/tpm/tpm-pki.ts';
import { createServer, type Server } from 'node:http';
import type { AddressInfo } from 'node:net';
import { afterAll, beforeAll, describe, expect, it } from 'vitest';
import { createKmsApp } from '../../src/app/kms/kms.ts';
import type { EvidenceSource } from '../../src/attestation/evidence/evidence-source.ts';
import { developmentGcpImage } from '../../src/simulator/gcp/gcp-image.ts';
import { createMachine, type MachineName } from '../../src/simulator/machines.ts';
import { clock, configOf, createWorkspace, IMAGE, SEED, testApp, type Workspace } from '../support/development-kms.ts';
import { portOf } from '../support/recorded-kms.ts';

type Json = Readonly<Record<string, unknown>>;

const asked: Json[] = [];
let webhook: Server;
beforeAll(async () => {
  webhook = createServer((request, response) => {
    let text = '';
    request.setEncoding('utf8').on('data', (piece: string) => (text += piece));
    request.once('end', () => {
      if (request.url === '/bootAuth/kms') asked.push(JSON.parse(text) as Json);
      response.end(JSON.stringify({ isAllowed: true, gatewayAppId: '', reason: '' }));
    });
  });
  await new Promise<void>((resolve) => webhook.listen(0, '127.0.0.1', resolve));
});
afterAll(() => void webhook.close());

const gcpImage = developmentGcpImage(IMAGE);

function machine(name: MachineName): EvidenceSource {
  const vmConfig =
    name === 'gcp-tdx'
      ? { os_image_hash: Buffer.from(gcpImage.osImageHash).toString('hex'), gcp_measurement: gcpImage.document }
      : { os_image_hash: IMAGE.toString('hex') };
  return createMachine(name, {
    ...testApp('a KMS'),
    seed: SEED,
    clock,
    imageHash: Buffer.from(vmConfig.os_image_hash, 'hex'),
    vmConfig: JSON.stringify(vmConfig),
    instanceId: Buffer.alloc(20, 7),
    keyProvider: { name: 'none', id: '' },
    eventVersion: 2,
  }).evidence;
}

const OPEN_GATES = {
  gcp_projects: [DEVELOPMENT_GCP_PROJECT],
  sev_snp_key_release: true,
  aws_nitro_tpm_key_release: true,
};

/** Calls GetAttestationInfo and then Bootstrap, and returns both answers; `between` runs between the calls. */
async function onboard(
  workspace: Workspace,
  core: Json,
  evidence: EvidenceSource,
  between: (info: Json) => void,
): Promise<{ info: Json; made: Json }> {
  const kms = createKmsApp(configOf(workspace, { ...OPEN_GATES, ...core }), { clock, evidence });
  await kms.start();
  const post = async (method: string, message: Json): Promise<Json> => {
    const answer = await fetch(`http://127.0.0.1:${portOf(kms)}/prpc/Onboard.${method}?json`, {
      method: 'POST',
      body: JSON.stringify(message),
    });
    return (await answer.json()) as Json;
  };
  try {
    const info = await post('GetAttestationInfo', {});
    between(info);
    return { info, made: await post('Bootstrap', { domain: 'localhost' }) };
  } finally {
    await kms.stop(500);
  }
}

it('a KMS that is not what was registered says that the registered one must be removed', async () => {
  const workspace = createWorkspace();
  const { made } = await onboard(workspace, {}, machine('tdx'), (info) => {
    writeFileSync(
      workspace.policyFile,
      JSON.stringify({ osImages: [info['os_image_hash']], kms: { mrAggregated: ['aa'.repeat(32)] } }),
    );
  });
  expect(made).toMatchObject({
    code: 'MEASUREMENT_NOT_FOUND',
    error: expect.stringMatching(
      /^KMS is not allowed to bootstrap: boot denied: aggregated MR not allowed\. .*computed.*remove/,
    ),
  });
});

const snakeCase = (key: string): string => key.replace(/[A-Z]/g, (letter) => `_${letter.toLowerCase()}`);

describe.each(['tdx', 'gcp-tdx', 'nitro-enclave', 'sev-snp'] as const)('GetAttestationInfo on %s', (name) => {
  it('shows exactly what the policy is asked', async () => {
    asked.length = 0;
    const url = `http://127.0.0.1:${(webhook.address() as AddressInfo).port}`;
    const { info, made } = await onboard(
      createWorkspace(),
      { auth_api: { type: 'webhook', webhook: { url } } },
      machine(name),
      () => expect(asked).toEqual([]),
    );
    expect(made).toMatchObject({ measurement: info['mr_aggregated'] });
    expect(asked).toHaveLength(1);
    for (const [key, value] of Object.entries(asked[0] ?? {})) expect(info[snakeCase(key)], key).toEqual(value);
    expect(info['device_id']).toMatch(/^[0-9a-f]{64}$/);
    expect(info['ppid']).toMatch(/^([0-9a-f]{2})+$/);
  });

  it('has all that a policy file needs', async () => {
    const workspace = createWorkspace();
    const { made } = await onboard(workspace, {}, machine(name), (info) => {
      const kms = { mrAggregated: [info['mr_aggregated']], devices: [info['device_id']] };
      writeFileSync(
        workspace.policyFile,
        JSON.stringify({
          osImages: [info['os_image_hash']],
          allowedTcbStatuses: [info['tcb_status']],
          allowedAdvisoryIds: info['advisory_ids'],
          kms,
        }),
      );
    });
    expect(made).toHaveProperty('k256_pubkey');
  });
});
