import { execFile } from 'node:child_process';
import { mkdtemp, rm } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { pathToFileURL } from 'node:url';
import { promisify } from 'node:util';
import { expect, test } from 'vitest';
import * as library from '../../../src/attestation/index.ts';
import { root } from '../packed-package.ts';
import type { SampleGpu } from './sample-gpu.ts';

/** Verdict or refusal, with the library given, on a GPU and on copies with a changed byte. */
function verdicts({ verifyGpus, parseGpuBundle }: typeof library, gpu: SampleGpu): unknown[] {
  // `judgeGpus` would throw, because the sample lacks the answers about the signers.
  const options = { now: gpu.at, nonce: gpu.nonce, roots: gpu.roots, answer: gpu.answer };
  const results: unknown[] = [];
  for (const at of [
    null,
    4,
    200,
    Buffer.from(gpu.evidence.report).indexOf('550.90.07'),
    gpu.evidence.report.length - 1,
  ]) {
    const [device] = parseGpuBundle(Buffer.from(gpu.bundle));
    if (device === undefined) throw new Error('no device');
    if (at !== null) device.report[at] = (device.report[at] ?? 0) ^ 1;
    try {
      results.push(verifyGpus([device], options).devices);
    } catch (error) {
      results.push((error as { readonly code: string }).code);
    }
  }
  return results;
}

export function testBundledGpuVerifier(gpu: SampleGpu): void {
  test('the bundle for browsers judges GPUs as the services do', async () => {
    const folder = await mkdtemp(join(tmpdir(), 'browser-gpu-'));
    try {
      const file = join(folder, 'verify.mjs');
      const bundle = `import { bundleVerifier } from './scripts/bundle-verifier.mjs'; await bundleVerifier(process.argv[1]);`;
      await promisify(execFile)(process.execPath, ['--input-type=module', '-e', bundle, file], { cwd: root });
      const expected = verdicts(library, gpu);
      expect(expected[0]).toMatchObject([{ measurements: { result: 'match' } }]);
      expect(expected.slice(1)).toEqual(Array(4).fill('GPU_REPORT_SIGNATURE_INVALID'));
      expect(verdicts((await import(pathToFileURL(file).href)) as typeof library, gpu)).toEqual(expected);
    } finally {
      await rm(folder, { recursive: true, force: true });
    }
  }, 180_000);
}
