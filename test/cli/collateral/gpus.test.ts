import { existsSync, readdirSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import { describe, expect, test } from 'vitest';
import { runCollateralFetch } from '../../../src/cli/collateral/fetch.ts';
import { importIntoCache } from '../../support/collateral-import.ts';
import { collateralRequestOf } from '../../../src/attestation/dcap/pck-chain.ts';
import { quoteIn } from '../../../src/cli/collateral/request.ts';
import { runCollateralShow } from '../../../src/cli/collateral/show.ts';
import { type RecordedAnswer, recordingJson } from '../../../src/attestation/recording.ts';
import { recordedSources } from '../../../src/attestation/sources.ts';
import type { DevelopmentStatus } from '../../../src/simulator/gpu/gpu-status.ts';
import { createDevelopmentGpus } from '../../../src/simulator/gpu/gpus.ts';
import { developmentRoots } from '../../../src/simulator/roots.ts';
import { vendorAnswers } from '../../../src/simulator/vendor-answers.ts';
import { saveGpuResponses } from '../../../src/verifier/collateral/gpu-store.ts';
import { certificatePem, parsePemChain } from '../../../src/lib/x509/pem.ts';
import {
  answerWithGpus,
  bootRecordOf,
  gpuEvent,
  gpuQuestionsOf,
  machineWith,
  testGpus,
} from '../../support/attestation/gpu-machine.ts';
import { startNvidiaServices, publishedAbout } from '../../support/attestation/nvidia-services.ts';
import { sampleGpu } from '../../support/attestation/sample-gpu.ts';
import {
  directory,
  fakes,
  file,
  io,
  NO_OPTIONS,
  pccs,
  places,
  useFixture,
} from '../../support/cli/collateral-fixture.ts';
import { verify } from '../../support/cli/machines.ts';
import { clock, SEED } from '../../support/development-kms.ts';

useFixture();

test('expired answers are shown as such', async () => {
  const { server, services } = await startNvidiaServices(publishedAbout(sampleGpu));
  fakes.push(server);
  const roots = [file('device.der', sampleGpu.roots.device), file('reference.der', sampleGpu.roots.reference)];
  const recording = join(directory, 'nvidia.json');
  const options = {
    ...NO_OPTIONS,
    places: { ...places(), gpus: services },
    evidence: file('gpus.json', sampleGpu.bundle),
  };
  await runCollateralFetch({ ...options, recording, roots }, io(sampleGpu.at));
  const later = io(sampleGpu.at + 2 * 86_400);
  expect(await runCollateralShow({ file: recording, cacheDir: null, roots }, later)).toBe(1);
  expect(later.lines).toContainEqual(expect.stringMatching(/^ {2}verified: no, OCSP_\w*EXPIRED/));
});

test.each([
  ['out', 2, /^USAGE: --out is for DCAP collateral/],
  ['recording', 1, /^COLLATERAL_\w+: /],
])('--%s gets no file for GPUs about which nothing is published', async (option, status, reason) => {
  const { server, services } = await startNvidiaServices([]);
  fakes.push(server);
  const [world, path] = [io(sampleGpu.at), join(directory, 'new.json')];
  const options = {
    ...NO_OPTIONS,
    places: { ...places(server.url), amdKdsUrl: server.url, gpus: services },
    evidence: file('gpus.json', sampleGpu.bundle),
    roots: [file('device.der', sampleGpu.roots.device), file('reference.der', sampleGpu.roots.reference)],
    [option]: path,
  };
  expect(await runCollateralFetch(options, world)).toBe(status);
  expect([world.errors, existsSync(path)]).toEqual([[expect.stringMatching(reason)], false]);
});

describe('for a machine with GPUs', () => {
  const gpus = testGpus(1);
  const record = bootRecordOf(gpus);

  /** Fetches for an answer of the guest agent, from services that say this about the GPU's boot ROM. */
  async function fetchWhen(
    state: DevelopmentStatus,
    { age = 0, into = { recording: at('all.json') } as object } = {},
  ): Promise<{ status: number; errors: readonly string[] }> {
    const page = file('page.json', await answerWithGpus(machineWith([gpuEvent(record, 1)]), gpus, { record }));
    const statusOf = (serial: string): DevelopmentStatus => (serial.startsWith('41') ? state : 'good');
    const published = createDevelopmentGpus({ seed: SEED, count: 1, clock: () => clock() - age, statusOf });
    const { server, services } = await startNvidiaServices(await gpuQuestionsOf(published));
    fakes.push(server);
    const intel = recordedSources(recordingJson(vendorAnswers(SEED, { now: clock() }))).collateral;
    const collateral = await intel.getCollateral(collateralRequestOf(quoteIn(readFileSync(page))));
    const options = { ...NO_OPTIONS, places: { ...places(await pccs(collateral)), gpus: services }, evidence: page };
    // As from a pipe, the evidence can be read once.
    const unread = [readFileSync(page)];
    const readFile = async (path: string): Promise<Buffer> =>
      path === page ? (unread.pop() ?? Buffer.alloc(0)) : readFileSync(path);
    const fetching = { ...io(clock()), readFile };
    const status = await runCollateralFetch({ ...options, roots: roots(), ...into }, fetching);
    return { status, errors: fetching.errors };
  }

  const at = (name: string): string => join(directory, name);
  const roots = (): string[] => [
    file('tdx.der', developmentRoots(SEED).tdx),
    file('device.der', gpus.roots.device),
    file('reference.der', gpus.roots.reference),
  ];
  const verdict = async (collateral = 'all.json'): Promise<string> => {
    const trust = { collateral: at(collateral), roots: roots() };
    return (await verify({ trust }, at('page.json'), { gpus: '1' })).lines[0] ?? '';
  };

  test('one file has everything about both', async () => {
    expect(await fetchWhen('good')).toEqual({ status: 0, errors: [] });
    expect(await verdict()).toMatch(/^SIMULATED, GPUs not fully proven/);
    const showing = io(clock());
    expect(await runCollateralShow({ file: at('all.json'), cacheDir: null, roots: roots() }, showing)).toBe(0);
  });

  test('a revocation gets into the file, and an older answer does not undo it', async () => {
    expect((await fetchWhen('good')).status).toBe(0);
    const revoked = { status: 1, errors: [expect.stringContaining('CERTIFICATE_REVOKED')] };
    expect(await fetchWhen('revoked')).toEqual(revoked);
    expect(await fetchWhen('good', { age: 3_600 })).toEqual(revoked);
    expect(await verdict()).toContain('REFUSED CERTIFICATE_REVOKED');
  });

  test('answers that could not be renewed stay, and the exit status says so', async () => {
    await fetchWhen('good');
    expect((await fetchWhen('good', { age: 2 * 86_400 })).status).toBe(1);
    expect(await verdict()).toMatch(/^SIMULATED, GPUs not fully proven/);
  });

  async function imported(name: string): Promise<string> {
    const importing = io(clock());
    const options = { file: at(name), cacheDir: at('cache'), roots: roots(), certificateHosts: [] };
    return (await importIntoCache(options, importing)) === 0 ? 'imported' : importing.errors.join();
  }

  test('a cache directory is filled by import, refreshed by fetch, and never set back', async () => {
    await fetchWhen('good', { age: 3_600 });
    expect(await imported('all.json')).toBe('imported');
    expect(await verdict('cache')).toMatch(/^SIMULATED, GPUs not fully proven/);

    expect((await fetchWhen('revoked', { into: { cacheDir: at('cache') } })).status).toBe(1);
    expect(await imported('all.json')).toMatch(/^COLLATERAL_REJECTED: .* holds a newer OCSP answer/);
    expect(await verdict('cache')).toContain('REFUSED CERTIFICATE_REVOKED');
    const showing = io(clock());
    expect(await runCollateralShow({ file: null, cacheDir: at('cache'), roots: roots() }, showing)).toBe(0);
    expect(showing.lines).toContain('  status revoked');
  });

  test('an import drops the answers in the cache that do not verify', async () => {
    await saveGpuResponses(at('cache'), testGpus(1, new Uint8Array(32)).recording());
    file('all.json', recordingJson(gpus.recording()));
    expect(await imported('all.json')).toBe('imported');
    expect(await runCollateralShow({ file: null, cacheDir: at('cache'), roots: roots() }, io(clock()))).toBe(0);
  });

  test('nothing is imported from a file with an answer that does not verify', async () => {
    const all = gpus.recording();
    const [status, other] = all.slice(-3) as [RecordedAnswer, RecordedAnswer];
    const foreign = testGpus(1, new Uint8Array(32)).recording().at(-3) as RecordedAnswer;
    const underOurRoot = parsePemChain(foreign.headers['Certificate-Chain'] ?? '', 4).with(3, gpus.roots.device);
    for (const [wrong, code] of [
      [{ ...status, body: Uint8Array.of(...status.body.subarray(0, -1), (status.body.at(-1) ?? 0) ^ 1) }, 'OCSP_SIGN'],
      [{ ...status, headers: {} }, 'COLLATERAL_ANSWER_INVALID'],
      [{ ...other, url: status.url }, 'COLLATERAL_ANSWER_INVALID'],
      [foreign, 'GPU_CHAIN_ROOT_UNKNOWN'],
      [
        { ...foreign, headers: { 'Certificate-Chain': underOurRoot.map(certificatePem).join('') } },
        'GPU_CHAIN_ROOT_UNKNOWN',
      ],
    ] as const) {
      file('wrong.json', recordingJson([...all, wrong]));
      expect(await imported('wrong.json')).toContain(code);
    }
    expect(readdirSync(at('cache'))).toEqual([]);
  });
});
