import { createHash } from 'node:crypto';
import { join } from 'node:path';
import { keccak_256 } from '@noble/hashes/sha3.js';
import { describe, expect, it } from 'vitest';
import type { ApplicationValues } from '../../../src/cli/image/application-values.ts';
import { measureImage, type MeasureOptions } from '../../../src/cli/image/measure.ts';
import { TESTED_UPSTREAM_TAG } from '../../../src/lib/tested-upstream.ts';
import { imageWith, UNPATCHED_RTMR1 } from '../../support/images/image-variants.ts';
import { hashOf, temporaryFolder } from '../../support/images/small-image.ts';
import { hex, unhex } from '../../support/vectors.ts';

// The expected values are computed here from the formulas of the specification, without the code under test.

type Part = Uint8Array | string;
const digest = (name: string, ...parts: readonly Part[]): Buffer =>
  parts.reduce((hash, part) => hash.update(part), createHash(name)).digest();
const NEXT_RELEASE = TESTED_UPSTREAM_TAG.replace(/\d+$/, (patch) => String(Number(patch) + 1));
const PROVIDER = 'ab'.repeat(32);
const KMS = 'cd'.repeat(32);
const START = 'system-preparing app-id compose-hash';
const OF_054 = `${START} instance-id boot-mr-done key-provider system-ready`;
const OF_055 = `${START} instance-id boot-mr-done key-provider storage-fs system-ready`;
const OF_060 = `${START} init-script-hash gpu-policy-hash instance-id boot-mr-done key-provider storage-fs system-ready`;
const OF_06 = OF_060.replace('storage-fs', '$& storage-encrypted');
const WITH_KMS = OF_06.replace('key-provider', 'os-image-hash $& app-epoch');
const KMS_APP = { key_provider: 'kms' };

interface Inputs extends Partial<MeasureOptions> {
  readonly metadata?: object;
  readonly app?: Readonly<Record<string, unknown>>;
  readonly vm?: object;
}

async function measure(version: string, { metadata, app = {}, vm = {}, ...options }: Inputs = {}) {
  const image = imageWith({ version, ...metadata });
  const compose = JSON.stringify({
    manifest_version: 2,
    key_provider: 'local',
    no_instance_id: true,
    init_script: 'true',
    ...app,
  });
  const vmConfig = JSON.stringify({ cpu_count: 2, memory_size: 2 ** 32, ...vm });
  const folder = temporaryFolder({ ...image, compose: Buffer.from(compose), vm: Buffer.from(vmConfig) });
  const given = {
    compose: join(folder, 'compose'),
    vmConfig: join(folder, 'vm'),
    keyProviderId: PROVIDER,
    configId: true,
  };
  const { json, text, status } = await measureImage(folder, { ...given, ...options });
  const values = json as ApplicationValues & { known_measurements: Record<string, Record<string, string>[]> };
  const known = values.known_measurements[hashOf(image)] ?? [];
  // The first entry for a platform is that of the assumed host.
  const launch = Object.assign({}, ...known.toReversed()) as Record<string, string>;
  const hash = digest('sha256', compose);
  const payloads: Readonly<Record<string, Part>> = {
    'app-id': hash.subarray(0, 20),
    'compose-hash': hash,
    'init-script-hash': digest('sha256', 'true'),
    'gpu-policy-hash': digest('sha256', 'requirements' in app ? '{"allow_debug":true,"attest_gpu":false}' : '{}'),
    'mr-kms': unhex(KMS),
    'os-image-hash': unhex(hashOf(image)),
    'key-provider': JSON.stringify({ name: app['key_provider'] ?? 'local-sgx', id: options.keyProviderId ?? PROVIDER }),
    'storage-fs': 'zfs',
    'storage-encrypted': '1',
    'app-epoch': Uint8Array.of(0, 0, 0, Number(options.appEpoch ?? 0)),
  };
  const expected = (events: string, configId: readonly number[] = [1, ...hash]): string => {
    const extend = (register: Buffer, name: string): Buffer =>
      digest('sha384', register, digest('sha384', unhex('01000008'), `:${name}:`, payloads[name] ?? ''));
    const registers = ['mrtd', 'rtmr0', 'rtmr1', 'rtmr2'].map((name) => unhex(launch[name] ?? ''));
    const config = Buffer.concat([Buffer.from(configId)], configId.length === 0 ? 0 : 144);
    return hex(digest('sha256', ...registers, events.split(' ').reduce(extend, Buffer.alloc(48)), config));
  };
  const hostData = (rest: string, first = ''): Buffer =>
    digest(
      'sha256',
      `dstack-mr-config-v3:\0{${first}"app_id":"${hex(hash).slice(0, 40)}","compose_hash":"${hex(hash)}",${rest},"version":3}`,
    );
  const candidates = values.candidates.map(({ running }) => running.mr_aggregated);
  return {
    values,
    running: values.tdx.running.mr_aggregated,
    candidates,
    text: text.join('\n'),
    status,
    known,
    launch,
    hash,
    expected,
    hostData,
  };
}

describe('mr_aggregated on TDX', () => {
  it.each([
    ['0.5.4', OF_054],
    ['0.5.4.1', OF_054],
    ['0.5.5', OF_055],
    ['0.5.11', OF_055],
    ['0.6.1', OF_06],
    ['0.6.7', OF_06],
    ['0.6.8', OF_06],
    ['0.6.9', OF_06],
  ])('has the events of release %s', async (version, events) => {
    const { running, candidates, expected } = await measure(version);
    expect([running, candidates]).toEqual([expected(events), []]);
  });

  it('has two candidates for 0.6.0, unless --events decides', async () => {
    const { running, candidates, expected, text } = await measure('0.6.0');
    expect([running, candidates]).toEqual([null, [expected(OF_060), expected(OF_055)]]);
    expect(text).toMatch(new RegExp(`If the image measures gpu-policy-hash.*\\n.*\\n.*${expected(OF_060)}`));
    expect((await measure('0.6.0', { events: OF_055.replaceAll(' ', ', ') })).running).toBe(expected(OF_055));
    const released = await measure('0.6.0', { metadata: { kernel_header_normalized: true } });
    expect(released.candidates).toEqual([released.expected(OF_06), released.expected(OF_060)]);
  });

  it('takes the event names of a log with two init scripts', async () => {
    const app = { init_script: ['true', 'true'] };
    const logged = OF_06.replace('init-script-hash', '$& $&');
    const { running, expected } = await measure('0.6.0', { app, events: logged.replaceAll(' ', ',') });
    expect(running).toBe(expected(logged));
  });

  it.each(['', '0.4.2'])('is unknown for release "%s"', async (version) => {
    const { values, text } = await measure(version);
    const { starting, running } = (await measure('0.6.1')).values.tdx;
    expect(values.tdx).toEqual({
      starting: { ...starting, mr_aggregated: null },
      running: { ...running, mr_aggregated: null },
    });
    expect(text).toContain('name them with --events');
  });

  it.each([NEXT_RELEASE, `${TESTED_UPSTREAM_TAG}.1`, '1.0.0', '2027.1.0'])(
    'is refused for the untested release %s, unless its events are named',
    async (version) => {
      for (const platform of ['tdx', 'sev-snp'] as const)
        await expect(measure(version, { platform })).rejects.toThrow(/newer than the tested .* --events/);
      const { running, expected, text } = await measure(version, { events: OF_06.replaceAll(' ', ',') });
      expect([running, text]).toEqual([expected(OF_06), expect.stringMatching(/Assumed: .*newer than the tested/)]);
    },
  );

  it('has the app epoch of keys from a KMS, from 0.6.7 on', async () => {
    const before = await measure('0.6.6', { app: KMS_APP });
    expect(before.running).toBe(before.expected(WITH_KMS.replace(' app-epoch', '')));
    const first = await measure('0.6.7', { app: KMS_APP });
    expect([first.running, first.text]).toEqual([first.expected(WITH_KMS), expect.stringContaining('app epoch is 0')]);
    const later = await measure('0.6.7', { app: KMS_APP, appEpoch: '2' });
    expect([later.running, later.values.tdx.starting]).toEqual([later.expected(WITH_KMS), first.values.tdx.starting]);
    const named = await measure('', { app: KMS_APP, appEpoch: '2', events: WITH_KMS.replaceAll(' ', ',') });
    expect(named.running).toBe(named.expected(WITH_KMS));
  });

  it('has a pinned app epoch in MRCONFIGID too', async () => {
    const { running, expected, hostData } = await measure('0.6.9', { app: KMS_APP, appEpoch: '1', pinAppEpoch: true });
    expect(running).toBe(expected(WITH_KMS, [3, ...hostData('"key_provider":"kms"', '"app_epoch":1,')]));
  });

  it('is known with tdx-seal, which has no id', async () => {
    const { running, expected } = await measure('0.6.9', { app: { key_provider: 'tdx-seal' }, keyProviderId: '' });
    expect(running).toBe(expected(OF_06));
  });

  it.each<[string, Inputs, string]>([
    ['0.6.6', { app: KMS_APP, appEpoch: '1' }, 'only from upstream dstack 0.6.7 on'],
    ['0.6.9', { appEpoch: '1' }, 'only a machine with the key provider kms'],
    ['0.6.9', { app: KMS_APP, appEpoch: '4294967296' }, '--app-epoch is not a number'],
    ['0.6.9', { app: KMS_APP, pinAppEpoch: true }, 'needs --app-epoch'],
    ['0.6.9', { app: KMS_APP, appEpoch: '1', pinAppEpoch: true, configId: false }, 'version 3'],
    ['0.6.6', { app: { key_provider: 'tdx-seal' }, keyProviderId: '' }, '0.6.7 or later'],
    ['0.6.9', { app: { key_provider: 'tdx-seal' } }, 'has no --key-provider-id'],
    ['0.6.9', { app: { key_provider: 'future' } }, 'does not know what the key provider future measures'],
  ])('is refused for %s with %j', async (version, inputs, reason) => {
    await expect(measure(version, inputs)).rejects.toThrow(reason);
  });

  it('has the KMS in it on 0.5', async () => {
    const app = { key_provider: 'kms' };
    const events = OF_055.replace('key-provider', 'mr-kms os-image-hash $&');
    const { values, running, candidates, expected, text } = await measure('0.5.8', { app });
    expect([running, candidates]).toEqual([null, [null, expected(events.replace('mr-kms ', ''))]]);
    expect(values.tdx.starting.mr_aggregated).toBe(expected(`${START} instance-id boot-mr-done`));
    expect(text).toContain('--mr-kms');
    expect((await measure('0.5.8', { app, mrKms: KMS })).running).toBe(expected(events));
    expect((await measure('0.5.8', { app, mrKms: KMS, events: events.replaceAll(' ', ',') })).running).toBe(
      expected(events),
    );
  });

  it('depends on the VMM if the compose file pins its key provider', async () => {
    const app = { key_provider_id: PROVIDER };
    const { running, candidates, expected, hash, hostData } = await measure('0.5.8', { app });
    const older = await measure('0.5.8', { app, vm: { hotplug_off: false } });
    const v2 = older.expected(OF_055, [
      2,
      ...keccak_256(Buffer.concat([hash, hash.subarray(0, 20), unhex(`01${PROVIDER}`)])),
    ]);
    const v3 = expected(OF_055, [3, ...hostData(`"key_provider":"local","key_provider_id":"${PROVIDER}"`)]);
    expect([running, candidates]).toEqual([null, [v3, v2]]);
    expect((await measure('0.5.8', { app, configIdVersion: '2' })).running).toBe(v2);
    expect((await measure('0.5.8', { app, configId: false })).running).toBe(expected(OF_055, []));
    await expect(measure('0.5.8', { app, keyProviderId: KMS })).rejects.toThrow(/not the key_provider_id/);
  });

  it('is unknown after the request for keys with GPUs, unless they are not attested', async () => {
    const vm = { num_gpus: 1, pci_hole64_size: 2 ** 44 };
    const { values, text, expected: withGpus } = await measure('0.6.1', { vm });
    const starting = withGpus(OF_06.replace(/ key-provider.*/, ''));
    expect(values.tdx).toMatchObject({ starting: { mr_aggregated: starting }, running: { mr_aggregated: null } });
    expect(text).toContain('fresh evidence (gpu-attestation)');
    const { running, expected } = await measure('0.6.1', {
      vm,
      app: { requirements: { gpu_policy: { attest_gpu: false, allow_debug: true } } },
    });
    expect(running).toBe(expected(OF_06));
  });
});

describe('SEV-SNP', () => {
  it('binds the GPU policy, and needs no ACPI tables', async () => {
    const { values, launch, hostData, status, text } = await measure('0.6.1', { vm: { num_gpus: 1 } });
    const bound = hostData(`"gpu_policy_hash":"${hex(digest('sha256', '{}'))}","key_provider":"local"`);
    expect(values.sev_snp?.mr_aggregated).toBe(hex(digest('sha256', unhex(launch['measurement'] ?? ''), bound)));
    expect([status, Object.keys(launch)]).toEqual([1, ['measurement']]);
    expect(text).toMatch(/unknown on TDX: .*pci_hole64_size/);
    expect(await measure('0.6.1', { vm: { num_gpus: 1 }, platform: 'sev-snp' })).toMatchObject({ status: 0, launch });
  });

  it('binds the app epoch, and has Secure TSC unless secure_time is false, from 0.6.7 on', async () => {
    const digestOf = async (version: string, inputs: Inputs) => (await measure(version, inputs)).launch['measurement'];
    const { values, launch, hostData } = await measure('0.6.9', { app: KMS_APP, appEpoch: '2' });
    const bound = hostData('"key_provider":"kms"', '"app_epoch":2,');
    expect(values.sev_snp?.mr_aggregated).toBe(hex(digest('sha256', unhex(launch['measurement'] ?? ''), bound)));
    const [plain, secure] = [await digestOf('0.6.6', {}), await digestOf('0.6.6', { vm: { guest_features: 0x201 } })];
    expect(plain).not.toBe(secure);
    expect([launch['measurement'], await digestOf('0.6.9', { app: { secure_time: false } })]).toEqual([secure, plain]);
    expect((await measure('0.6.6')).text).toContain('Assumed: an SEV-SNP guest has no Secure TSC');
  });

  it('has a digest for firmware that only the document covers, and none with DebugSwap', async () => {
    expect((await measure('0.6.1', { metadata: { 'bios-sev': 'ovmf-sev.fd' } })).launch).toEqual(
      (await measure('0.6.1')).launch,
    );
    expect((await measure('0.6.1', { vm: { guest_features: 0x21 } })).text).toMatch(/none on SEV-SNP: .*DebugSwap/);
  });
});

describe('the machine', () => {
  it('is that of the options, then of --vm-config, then of defaults that are named', async () => {
    const vm = { qemu_version: '8.2.2', sev_snp_measurement: '{"vcpu_type":"EPYC-Genoa"}' };
    const [plain, fromFile] = [await measure('0.6.1'), await measure('0.6.1', { vm })];
    expect(fromFile.launch).toEqual((await measure('0.6.1', { qemu: '8.2.2', cpuType: 'EPYC-Genoa' })).launch);
    expect(fromFile.launch['mrtd']).not.toBe(plain.launch['mrtd']);
    expect((await measure('0.6.1', { vm, qemu: '9.1.0', cpuType: 'EPYC-v4' })).launch).toEqual(plain.launch);
    expect(plain.text).toContain('Assumed: a TDX host runs QEMU 9.1.0');
    expect(fromFile.text).not.toContain('QEMU');
  });

  it('has PCI hotplug off by default, and the values with hotplug follow', async () => {
    const plain = await measure('0.6.9');
    const off = await measure('0.6.9', { vm: { hotplug_off: true } });
    const on = await measure('0.6.9', { vm: { hotplug_off: false } });
    expect(on.running).not.toBe(off.running);
    expect(plain.values).toMatchObject({ tdx: off.values.tdx, with_hotplug: [on.values.tdx] });
    expect(plain.known).toEqual([...off.known, on.known[0]]);
    expect(plain.text).toContain('Assumed: a TDX host has PCI hotplug off');
    expect(plain.text).toMatch(new RegExp(`If the host has PCI hotplug on.*\\n.*\\n.*${on.running}`));
    expect(on.text + off.text).not.toContain('hotplug');
  });

  it("has PCI hotplug on if a host's whole configuration does not mention it", async () => {
    const whole = await measure('0.6.9', { vm: { os_image_hash: 'ab'.repeat(32) } });
    expect(whole.known).toEqual((await measure('0.6.9', { vm: { hotplug_off: false } })).known);
  });

  it('is by default the one that the VMM of upstream dstack 0.6.9 describes by default', async () => {
    const vm = {
      os_image_hash: 'ab'.repeat(32),
      pci_hole64_size: 0,
      hugepages: false,
      num_gpus: 0,
      num_nvswitches: 0,
      hotplug_off: true,
      host_share_mode: '9p',
      ovmf_variant: 'pre202505',
      spec_version: 1,
    };
    expect((await measure('0.6.9')).launch).toEqual((await measure('0.6.9', { vm })).launch);
  });

  it.each([
    ['9.0.2', '8.2.2'],
    ['9.0.49', '8.2.2'],
    ['9.0.50', '9.1.0'],
  ])('measures under QEMU %s as under %s', async (qemu, like) => {
    expect((await measure('0.6.9', { qemu })).launch).toEqual((await measure('0.6.9', { qemu: like })).launch);
  });

  it('takes a null field for an absent one', async () => {
    const vm = { future: null, guest_features: null, num_gpus: null, pic: null };
    expect((await measure('0.6.9', { vm })).launch).toEqual((await measure('0.6.9')).launch);
  });

  it.each(['num_gpu', 'NUM_GPUS'])('has no field %s', async (key) => {
    await expect(measure('0.6.1', { vm: { [key]: 1 } })).rejects.toMatchObject({
      code: 'USAGE',
      message: expect.stringContaining(`"${key}"`) as string,
    });
  });

  it.each<Inputs>([{ memory: '1G', metadata: { kernel_header_normalized: true } }, { qemu: '10.2.1' }])(
    'measures the kernel as shipped with %j',
    async (inputs) => {
      expect((await measure('0.6.0', inputs)).launch['rtmr1']).toBe(UNPATCHED_RTMR1);
    },
  );
});
