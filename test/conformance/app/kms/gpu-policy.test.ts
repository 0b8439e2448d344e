import { writeFileSync } from 'node:fs';
import { afterAll, beforeAll, describe, expect, it } from 'vitest';
import type { KmsApp } from '../../../../src/app/kms/kms.ts';
import type { EvidenceSource } from '../../../../src/attestation/evidence/evidence-source.ts';
import { hex } from '../../../../src/lib/encoding/hex.ts';
import { APP_ID, COMPOSE_HASH, gpuEvent, machineWith } from '../../../support/attestation/gpu-machine.ts';
import { everyPlatform } from '../../../support/any-platform.ts';
import { gpuVector } from '../../../support/attestation/gpu-vectors.ts';
import { attestedIdentity, clock, configOf, createWorkspace, IMAGE } from '../../../support/development-kms.ts';
import { proofKeyIn } from '../../../support/kms/proofs.ts';
import { TlsClient } from '../../../support/tls-client.ts';
import { portOf } from '../../../support/recorded-kms.ts';
import { createRootedKms } from '../../../support/kms/first-root.ts';

const workspace = createWorkspace();
let kms: KmsApp;

function demand(rules: object): void {
  const apps = { [APP_ID]: { composeHashes: [COMPOSE_HASH], allowAnyDevice: true, ...rules } };
  writeFileSync(workspace.policyFile, JSON.stringify({ osImages: [IMAGE.toString('hex')], apps }));
}

beforeAll(async () => {
  demand({ minimumGpus: 2 });
  kms = createRootedKms(configOf(workspace, everyPlatform(workspace)), { clock });
  await kms.start();
});
afterAll(() => kms.stop(500));

async function ask(machine: EvidenceSource, record: Uint8Array = new Uint8Array()): Promise<Record<string, unknown>> {
  const proofKey = proofKeyIn(workspace, { appId: Buffer.from(APP_ID, 'hex') });
  const client = new TlsClient(portOf(kms), await attestedIdentity(portOf(kms), machine, proofKey));
  try {
    return (await client.call('GetAppKey', { api_version: 1, gpu_boot_record: hex(record) })).json();
  } finally {
    client.close();
  }
}

describe('with lowest versions', () => {
  beforeAll(() => demand({ minimumGpuDriver: '550.90.07', minimumGpuVbios: '96.00.9f.00.01' }));

  const outcome = async (measured: Uint8Array, shown = measured, count = 2): Promise<unknown> => {
    const answer = await ask(machineWith([gpuEvent(measured, count)]), shown);
    return 'disk_crypt_key' in answer ? 'keys released' : answer['error'];
  };

  it('reads the record of a real machine, up to the largest size', async () => {
    const real = Buffer.from(gpuVector('boot-record/gpu_attestation_h100.json')).toString();
    const [largest, larger] = [0, 1].map((more) => Buffer.from(real.padEnd(256 * 1024 + more))) as [Buffer, Buffer];
    expect(await outcome(largest, largest, 1)).toBe('keys released');
    expect(await outcome(larger, larger, 1)).toContain('gpu_boot_record has 262145 bytes, at most 262144');
  });
});
