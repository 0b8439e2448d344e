import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { beforeEach, describe, expect, it } from 'vitest';
import type { GpuSource } from '../../../../src/attestation/evidence/gpu-source.ts';
import { parseGpuBundle } from '../../../../src/attestation/gpu/evidence.ts';
import { parseReport } from '../../../../src/attestation/gpu/report.ts';
import { verifyGpus } from '../../../../src/attestation/gpu/verify.ts';
import { nvidiaRoots } from '../../../../src/attestation/roots/nvidia-roots.ts';
import { deviceGpus, GPU_DEFAULTS } from '../../../../src/attester/gpu/device-gpus.ts';
import { CHALLENGE as NONCE } from '../../../support/attestation/gpu-machine.ts';
import { capture } from '../../../support/conformance.ts';
import { clock } from '../../../support/development-kms.ts';
import { scratch } from '../../../support/native/addon.ts';

let folder = '';
const at = (name: string): string => join(folder, name);
beforeEach(async () => void (folder = await scratch()));

function source(changes: Partial<typeof GPU_DEFAULTS> = {}): GpuSource {
  const places = { nvattest: [at('nvattest')], nvml: ['/nowhere', at('nvml.so')], bootRecords: folder };
  return deviceGpus({ ...GPU_DEFAULTS, driver: folder, ...places, timeoutMs: 10_000, ...changes });
}

describe('through nvattest', () => {
  const tool = (script: string): void => writeFileSync(at('nvattest'), `#!/bin/sh\n${script}\n`, { mode: 0o755 });

  function answering(bundles: Readonly<Record<string, Uint8Array>>): void {
    for (const [device, bundle] of Object.entries(bundles)) {
      const evidences: unknown = JSON.parse(Buffer.from(bundle).toString());
      writeFileSync(at(device), JSON.stringify({ evidences, result_code: 0, result_message: 'Ok' }, null, 2));
    }
    tool(`echo "$@" >> ${at('calls')}; cat ${folder}/$3`);
  }

  it('asks the switches too where the GPUs are in protected-PCIe mode', async () => {
    const recorded = (name: string): Uint8Array => capture(`gpu/h200-ppcie/${name}`);
    answering({ gpu: recorded('gpus.json'), nvswitch: recorded('switches.json') });
    const evidence = (await source().collect(NONCE)).flatMap((bundle) => parseGpuBundle(bundle.evidence));
    const { nonce } = parseReport(evidence[0]?.report ?? new Uint8Array());
    expect(
      verifyGpus(evidence, { now: clock(), nonce, roots: nvidiaRoots(), answer: () => null }).devices,
    ).toHaveLength(12);
  });
});
