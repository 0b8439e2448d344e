import { copyFileSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { beforeEach, describe, expect, it } from 'vitest';
import type { GpuEvidence, GpuSource } from '../../../src/attestation/evidence/gpu-source.ts';
import { parseGpuBundle } from '../../../src/attestation/gpu/evidence.ts';
import { parseReport } from '../../../src/attestation/gpu/report.ts';
import { judgeGpus, verifyGpus } from '../../../src/attestation/gpu/verify.ts';
import { deviceGpus, GPU_DEFAULTS } from '../../../src/attester/gpu/device-gpus.ts';
import { encodeBundle } from '../../../src/attester/gpu/nvidia-bundle.ts';
import { hex } from '../../../src/lib/encoding/hex.ts';
import { defaultAddonPath } from '../../../src/native/addon-path.ts';
import { certificatePem } from '../../../src/lib/x509/pem.ts';
import { CHALLENGE as NONCE, testGpus } from '../../support/attestation/gpu-machine.ts';
import { protectedPcieMachine } from '../../support/attestation/mini-nvidia.ts';
import { clock } from '../../support/development-kms.ts';
import { scratch } from '../../support/native/addon.ts';
import { buildLibrary } from '../../support/native/with-shim.ts';

const GPUS = testGpus(2);
const BUNDLE = GPUS.collect(NONCE);
let folder = '';
const at = (name: string): string => join(folder, name);
beforeEach(async () => void (folder = await scratch()));

function source(changes: Partial<typeof GPU_DEFAULTS> = {}): GpuSource {
  const places = { nvattest: [at('nvattest')], nvml: ['/nowhere', at('nvml.so')], bootRecords: folder };
  return deviceGpus({ ...GPU_DEFAULTS, driver: folder, ...places, timeoutMs: 10_000, ...changes });
}

async function expectBothGpus(bundles: readonly GpuEvidence[]): Promise<void> {
  expect(bundles).toEqual([{ vendor: 'nvidia', format: 'nvidia-nvattest-collect-evidence-json-v1', evidence: BUNDLE }]);
  const evidence = bundles.flatMap((bundle) => parseGpuBundle(bundle.evidence));
  const options = { now: clock(), nonce: NONCE, roots: GPUS.roots, answers: GPUS.answers, expectedGpus: 2 };
  expect(await judgeGpus(evidence, options)).toMatchObject({ verified: true });
}

const fails = (gpus: GpuSource, code: string, text: string): Promise<void> =>
  expect(gpus.collect(NONCE)).rejects.toMatchObject({ code, message: expect.stringContaining(text) as string });

it('says what a machine without GPUs lacks', async () => {
  await fails(source({ driver: '/nowhere' }), 'NOT_THIS_PLATFORM', 'driver is not loaded');
  await fails(source(), 'NOT_THIS_PLATFORM', 'neither nvattest nor libnvidia-ml.so.1');
});

it('hands out the boot record to the byte, once there is one', async () => {
  const gpus = source();
  expect(await gpus.bootRecord()).toBeNull();
  writeFileSync(at('attestation.out'), GPUS.boot.record);
  expect(await gpus.bootRecord()).toMatchObject({
    format: 'nvidia-nvattest-boottime-json-v1',
    evidence: GPUS.boot.record,
  });
});

it('prefers the record that a boot in Protected PCIe mode has measured', async () => {
  const measured = JSON.stringify({ gpu_output: Buffer.from(GPUS.boot.record).toString('hex'), nvswitch_output: '' });
  writeFileSync(at('attestation.out'), GPUS.boot.record);
  writeFileSync(at('ppcie-attestation.out'), measured);
  const record = await source().bootRecord();
  expect(record?.format).toBe('nvidia-nvattest-boottime-ppcie-json-v1');
  expect(Buffer.from(record?.evidence ?? []).toString()).toBe(measured);
});

describe('through nvattest', () => {
  const tool = (script: string): void => writeFileSync(at('nvattest'), `#!/bin/sh\n${script}\n`, { mode: 0o755 });

  function answering(bundles: Readonly<Record<string, Uint8Array>>): void {
    for (const [device, bundle] of Object.entries(bundles)) {
      const evidences: unknown = JSON.parse(Buffer.from(bundle).toString());
      writeFileSync(at(device), JSON.stringify({ evidences, result_code: 0, result_message: 'Ok' }, null, 2));
    }
    tool(`echo "$@" >> ${at('calls')}; cat ${folder}/$3`);
  }

  it('hands out the list of its output, and leaves the library alone', async () => {
    answering({ gpu: BUNDLE });
    writeFileSync(at('nvml.so'), 'no library');
    await expectBothGpus(await source().collect(NONCE));
    expect(readFileSync(at('calls'), 'utf8')).toBe(
      `collect-evidence --device gpu --nonce ${hex(NONCE)} --format json\n`,
    );
  });

  it('asks the switches too where the GPUs are in protected-PCIe mode', async () => {
    const { gpus, switches } = protectedPcieMachine();
    const bundleOf = (arch: 'HOPPER' | 'LS10', devices: typeof gpus): Uint8Array =>
      encodeBundle(
        NONCE,
        devices.map(({ report, certificates }) => ({
          arch,
          report,
          certificates: Buffer.from(certificates.map(certificatePem).join('')),
        })),
      );
    answering({ gpu: bundleOf('HOPPER', gpus), nvswitch: bundleOf('LS10', switches) });
    const evidence = (await source().collect(NONCE)).flatMap((bundle) => parseGpuBundle(bundle.evidence));
    const { nonce } = parseReport(evidence[0]?.report ?? new Uint8Array());
    expect(verifyGpus(evidence, { now: clock(), nonce, roots: GPUS.roots, answer: () => null }).devices).toHaveLength(
      12,
    );
  });

  it('hands out reports that it cannot read', async () => {
    const evidence = Buffer.from('[{"arch":"NEXT","evidence":"AAAA"}]');
    answering({ gpu: evidence });
    expect(await source().collect(NONCE)).toMatchObject([{ evidence }]);
  });

  it.each([
    [`echo '{"result_code":501,"result_message":"NVML Error"}'; exit 1`, 'nvattest failed (1): NVML Error'],
    [`echo '{"evidences":[{}],"result_code":2,"result_message":"Bad"}'`, 'nvattest printed no evidence: Bad'],
    [`echo '{"evidences":[],"result_code":0}'`, 'nvattest printed no evidence'],
    ['echo no library >&2; exit 127', 'nvattest failed (127): no library'],
    ['kill -KILL $$', 'nvattest failed (SIGKILL)'],
    ['exec yes', 'MAXBUFFER'],
  ])('explains the failure of: %s', async (script, text) => {
    tool(script);
    await fails(source(), 'DEVICE_FAILED', text);
  });

  it('kills a tool that hangs', async () => {
    tool("trap '' TERM; exec sleep 600");
    await fails(source({ timeoutMs: 100 }), 'DEVICE_TIMEOUT', 'did not end in time');
  });
});

describe('through NVML', () => {
  const library = buildLibrary('fake-nvml');
  const reportOf = (gpu: number): string => at(`${gpu}-${hex(NONCE)}.report`);
  beforeEach(() => {
    copyFileSync(library(), at('nvml.so'));
    parseGpuBundle(BUNDLE).forEach(({ report, certificates }, gpu) => {
      writeFileSync(reportOf(gpu), report);
      writeFileSync(at(`${gpu}.pem`), `${certificates.map(certificatePem).join('')}\0`);
    });
  });

  it.each(['on', 'protected PCIe'])('writes the same bundle as nvattest, in mode: %s', async (mode) => {
    writeFileSync(at('mode'), mode);
    await expectBothGpus(await source().collect(NONCE));
  });

  it.each([
    ['off', 'the GPUs are not in confidential mode'],
    ['no GPU', 'NVML finds no GPU'],
    ['no driver', 'Driver Not Loaded (9)'],
  ])('has no evidence in mode "%s", until that changes', async (mode, text) => {
    writeFileSync(at('mode'), mode);
    await fails(source(), 'NOT_THIS_PLATFORM', text);
    writeFileSync(at('mode'), 'on');
    expect(await source().collect(NONCE)).toHaveLength(1);
  });

  it('has none with a library that lacks the functions, or cannot be loaded', async () => {
    await fails(source({ nvml: [defaultAddonPath()] }), 'NOT_THIS_PLATFORM', 'without confidential computing');
    await fails(source({ nvml: [at('0.pem')] }), 'NOT_THIS_PLATFORM', '0.pem');
  });

  it('gives evidence of all GPUs or of none', async () => {
    writeFileSync(reportOf(1), Buffer.alloc(0x2001));
    await fails(source(), 'DEVICE_FAILED', 'GPU 1: length of the answer out of bounds');
    rmSync(reportOf(1));
    await fails(source(), 'DEVICE_FAILED', 'report of GPU 1: GPU is lost (15)');
  });

  it('asks no further GPU after the deadline', async () => {
    writeFileSync(at('mode'), 'slow');
    await fails(source({ timeoutMs: 50 }), 'DEVICE_TIMEOUT', 'the deadline passed');
  });
});
