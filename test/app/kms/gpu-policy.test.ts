import { writeFileSync } from 'node:fs';
import { afterAll, beforeAll, describe, expect, it } from 'vitest';
import type { KmsApp } from '../../../src/app/kms/kms.ts';
import type { EvidenceSource } from '../../../src/attestation/evidence/evidence-source.ts';
import { hex } from '../../../src/lib/encoding/hex.ts';
import {
  APP_ID,
  bootRecordOf,
  COMPOSE_HASH,
  gpuEvent,
  machineWith,
  testGpus,
} from '../../support/attestation/gpu-machine.ts';
import { everyPlatform } from '../../support/any-platform.ts';
import { attestedIdentity, clock, configOf, createWorkspace, IMAGE } from '../../support/development-kms.ts';
import { proofKeyIn } from '../../support/kms/proofs.ts';
import { TlsClient } from '../../support/tls-client.ts';
import { portOf } from '../../support/recorded-kms.ts';
import { createRootedKms } from '../../support/kms/first-root.ts';

const RECORD = bootRecordOf(testGpus(2));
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

it('releases keys to a machine that measured as many GPUs as the policy demands', async () => {
  expect(await ask(machineWith([gpuEvent(RECORD, 2)]))).toHaveProperty('disk_crypt_key');
});

it.each([
  ['fewer', [gpuEvent(RECORD, 1)], '2 GPUs are needed, but the machine measured 1 before it asked for keys'],
  ['none', [], '2 GPUs are needed, but the machine measured 0 before it asked for keys'],
  ['unprotected ones', [gpuEvent(RECORD, 2, { devtools: true })], 'developer tools or debug mode of a GPU are on'],
])('tells a machine with %s what is missing', async (_, events, reason) => {
  expect(await ask(machineWith(events))).toMatchObject({
    code: 'UNAUTHORIZED',
    error: expect.stringContaining(reason) as string,
  });
});

it('costs no keys for a wrong boot record where no versions are demanded', async () => {
  expect(await ask(machineWith([gpuEvent(RECORD, 2)]), Buffer.from('?'))).toHaveProperty('disk_crypt_key');
});

describe('with lowest versions', () => {
  beforeAll(() => demand({ minimumGpuDriver: '550.90.07', minimumGpuVbios: '96.00.9f.00.01' }));

  /** Only the second GPU has that version. */
  function recordWith(part: string, version: string): Uint8Array {
    const { claims } = JSON.parse(Buffer.from(RECORD).toString()) as { readonly claims: readonly object[] };
    return Buffer.from(
      JSON.stringify({ claims: [claims[0], { ...claims[1], [`x-nvidia-gpu-${part}-version`]: version }] }),
    );
  }

  const outcome = async (measured: Uint8Array, shown = measured, count = 2): Promise<unknown> => {
    const answer = await ask(machineWith([gpuEvent(measured, count)]), shown);
    return 'disk_crypt_key' in answer ? 'keys released' : answer['error'];
  };

  it.each([
    ['driver', '550.90.07', 'keys released'],
    ['driver', '550.127.05', 'keys released'],
    ['driver', '1000.1', 'keys released'],
    ['vbios', '96.00.A0.00.00', 'keys released'],
    ['driver', '550.90', 'a GPU has driver 550.90, but at least 550.90.07 is needed'],
    ['driver', '535.230.02', 'a GPU has driver 535.230.02'],
    ['driver', '999.0\nforged line', 'a GPU has driver of an unknown version'],
    ['vbios', '97.00.00.00.01', 'with the same first number'],
    ['vbios', '96.00.99.00.FF', 'a GPU has VBIOS 96.00.99.00.FF'],
  ])('%s %j: %s', async (part, version, expected) => {
    expect(await outcome(recordWith(part, version))).toContain(expected);
  });

  it('believes no record but the measured one, and demands a GPU', async () => {
    expect(await outcome(recordWith('driver', '535.1'), RECORD)).toContain('versions of the GPUs are unknown');
    expect(await outcome(RECORD, new Uint8Array())).toContain('versions of the GPUs are unknown');
    expect((await ask(machineWith([]), RECORD))['error']).toContain('a GPU is needed');
  });

  it('reads a record up to the largest size', async () => {
    const text = Buffer.from(bootRecordOf(testGpus(1))).toString();
    const [largest, larger] = [0, 1].map((more) => Buffer.from(text.padEnd(256 * 1024 + more))) as [Buffer, Buffer];
    expect(await outcome(largest, largest, 1)).toBe('keys released');
    expect(await outcome(larger, larger, 1)).toContain('gpu_boot_record has 262145 bytes, at most 262144');
  });
});
