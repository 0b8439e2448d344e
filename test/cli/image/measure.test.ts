import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { describe, expect, it } from 'vitest';
import type { TdxRegisters } from '../../../src/attestation/launch/tdx-registers.ts';
import { applicationValues } from '../../../src/cli/image/application-values.ts';
import { readCompose } from '../../../src/cli/image/compose-file.ts';
import { releaseOf } from '../../../src/cli/image/release.ts';
import { bootVariants } from '../../../src/cli/image/boot-variants.ts';
import { IMAGES_FORMAT } from '../../../src/verifier/images/known-images-file.ts';
import { measureEnclave } from '../../../src/cli/image/enclave.ts';
import { measureImage } from '../../../src/cli/image/measure.ts';
import { dstack } from '../../support/bin/run-dstack.ts';
import { imageWith } from '../../support/images/image-variants.ts';
import { changedAt, hashOf, SMALL_IMAGE, temporaryFolder } from '../../support/images/small-image.ts';
import { root } from '../../support/packed-package.ts';
import { unhex, vector, vectorJson } from '../../support/vectors.ts';
import { refusedWith } from '../../support/refused-with.ts';

const IMAGE = join(root, 'test/vectors/images/image');
const HASH = hashOf(SMALL_IMAGE);
const SHAPE = ['--cpus', '2', '--memory', '4G'];

interface View {
  readonly events: readonly (readonly [name: string, payload: string])[];
  readonly mr_system: string;
  readonly mr_aggregated: string;
}

/** What the existing verifier says about machines with this image and compose file. */
const { offline } = vectorJson<{
  readonly offline: {
    readonly compose_hash: string;
    readonly registers: Readonly<Record<'mrtd' | 'rtmr0' | 'rtmr1' | 'rtmr2', string>>;
    readonly key_provider: readonly [name: string, id: string];
    readonly 'until boot-mr-done': View;
    readonly 'until system-ready': View;
    readonly snp: { readonly measurement: string; readonly mr_system: string; readonly mr_aggregated: string };
  };
}>('images/image-expected.json');
const values = ({ mr_system, mr_aggregated }: View | typeof offline.snp) => ({ mr_system, mr_aggregated });

it('prints what to register for an image, and for an application on it', async () => {
  const compose = ['--compose', join(IMAGE, 'app-compose.json'), '--key-provider-id', 'ab'.repeat(32)];
  const { status, stdout } = await dstack(['image', 'measure', IMAGE, ...SHAPE, ...compose, '--json']);
  const result = JSON.parse(stdout.toString()) as Record<string, unknown>;
  const { mrtd, rtmr1, rtmr2 } = offline.registers;
  expect({ status, result }).toMatchObject({
    status: 0,
    result: {
      os_image_hash: HASH,
      is_dev: false,
      compose_hash: offline.compose_hash,
      app_id: offline.compose_hash.slice(0, 40),
      known_measurements: {
        [HASH]: [{ mrtd, rtmr1, rtmr2 }, { measurement: offline.snp.measurement }, { mrtd, rtmr1, rtmr2 }],
      },
      sev_snp: values(offline.snp),
      notes: [expect.stringContaining('candidate') as string],
    },
  });
  expect(IMAGES_FORMAT.understand(result['known_measurements']).problems).toEqual([]);
});

describe('the values of a policy', () => {
  const file = vector('images/image/app-compose.json');
  const bytes = Object.entries(offline.registers).map(([name, value]) => [name, unhex(value)]);
  const tdx = Object.fromEntries(bytes) as TdxRegisters;
  const valuesOf = (compose: Uint8Array, keyProviderId = unhex(offline.key_provider[1])) => {
    const read = readCompose(compose);
    const launch = {
      compose: read,
      appId: read.hash.subarray(0, 20),
      osImageHash: unhex(HASH),
      keyProviderId,
      mrKms: null,
      hasGpus: false,
      appEpoch: null,
      isEpochPinned: false,
    };
    return applicationValues(
      { tdx, tdxWithHotplug: null, snp: null },
      launch,
      // The vectors are of a build without the event storage-encrypted.
      bootVariants(releaseOf({ version: '0.6.0', isKernelNormalized: true }), launch, {
        names: null,
        configId: null,
      }).slice(1),
    );
  };

  it('are those of the existing verifier', () => {
    const found = valuesOf(file);
    expect(found.tdx.starting).toEqual(values(offline['until boot-mr-done']));
    expect(found.tdx.running).toEqual(values(offline['until system-ready']));
    expect(found.events).toEqual(offline['until system-ready'].events.map(([name]) => name));
  });

  it('are left out if only the machine knows them, with the reason', () => {
    const random = Buffer.from(Buffer.from(file).toString().replace('"no_instance_id":true', '"no_instance_id":false'));
    expect(valuesOf(random)).toMatchObject({
      tdx: { running: { mr_system: expect.any(String) as string, mr_aggregated: null } },
      notes: [expect.stringContaining('no_instance_id') as string],
    });
    expect(valuesOf(file, new Uint8Array())).toMatchObject({
      tdx: { starting: values(offline['until boot-mr-done']), running: { mr_system: null, mr_aggregated: null } },
      notes: [expect.stringContaining('--key-provider-id') as string],
    });
  });
});

it('refuses an image whose files are not those of its list, and shapes that are none', async () => {
  const outcome = async (args: readonly string[]): Promise<string> => {
    const { status, stderr } = await dstack(['image', 'measure', ...args]);
    return `${status} ${stderr}`;
  };
  expect(await outcome([temporaryFolder(changedAt('bzImage', 0)), ...SHAPE])).toMatch(
    /^1 .*bzImage is not the file that sha256sum.txt lists/,
  );
  expect(await outcome([IMAGE, '--cpus', '0', '--memory', '4G'])).toMatch(/^2 .*cpu_count/);
  expect(await outcome([IMAGE, '--cpus', '2', '--memory', 'much'])).toMatch(/^2 .*--memory/);
  expect(await outcome([join(IMAGE, 'nowhere'), ...SHAPE])).toMatch(/^2 .*cannot read/);
  const compose = join(temporaryFolder(), 'app-compose.json');
  writeFileSync(compose, '{"key_provider":"nobody"}');
  expect(await outcome([IMAGE, ...SHAPE, '--compose', compose])).toMatch(
    /^2 .*does not know what the key provider nobody measures/,
  );
});

it('says where the values of an enclave image come from', async () => {
  expect(await dstack(['get-keys', '--show-mrs', '--kms-url', 'https://localhost'])).toMatchObject({
    status: 2,
    stderr: expect.stringContaining('nitro-cli build-enclave'),
  });
});

it('names a development image in its first line', async () => {
  const { stdout } = await dstack(['image', 'measure', temporaryFolder(imageWith({ is_dev: true })), ...SHAPE]);
  expect(stdout.toString()).toMatch(/^WARNING: this is a development image/);
});

it.each([
  ['--platform sev-snp', 0],
  ['--platform tdx', 2],
  ['--platform sev-snp --key-provider-id ab', 2],
])('for the key provider sev-snp, %s exits with %i', async (options, status) => {
  const compose = join(temporaryFolder(), 'app-compose.json');
  writeFileSync(compose, JSON.stringify({ manifest_version: 2, key_provider: 'sev-snp', no_instance_id: true }));
  const words = ['image', 'measure', IMAGE, ...SHAPE, '--compose', compose, ...options.split(' ')];
  expect((await dstack(words)).status).toBe(status);
});

it.each([
  ['{"memory_size":4294967296}', '--cpus is missing'],
  ['{"cpu_count":2}', '--memory is missing'],
  ['[]', 'vm.json is not a JSON object'],
  ['{"cpuCount":2}', 'did you mean cpu_count?'],
])('measures no machine with the configuration %s', async (text, reason) => {
  const vmConfig = join(temporaryFolder({ 'vm.json': Buffer.from(text) }), 'vm.json');
  await expect(measureImage(IMAGE, { vmConfig, configId: true })).rejects.toEqual(refusedWith('USAGE', reason));
});

it('refuses an event that it cannot predict', async () => {
  const options = { cpus: '2', memory: '4G', configId: true, compose: join(IMAGE, 'app-compose.json') };
  await expect(
    measureImage(IMAGE, { ...options, events: 'app-id,constructor,boot-mr-done,system-ready' }),
  ).rejects.toEqual(refusedWith('USAGE', '--events: constructor is none of'));
});

it.each([
  ['bzImage', 'REFUSED', 'enclave'],
  ['missing.eif', 'USAGE', 'cannot read'],
])('does not measure %s as an enclave', async (name, code, reason) => {
  await expect(measureEnclave(join(IMAGE, name))).rejects.toEqual(refusedWith(code, reason));
});
