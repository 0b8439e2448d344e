import { execFile } from 'node:child_process';
import { copyFile, mkdtemp, readFile, rm, writeFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { promisify } from 'node:util';
import { afterAll, beforeAll, expect, test } from 'vitest';
import { h100 } from '../../support/attestation/gpu-vectors.ts';
import { nvidiaRecording } from '../../support/attestation/nvidia-services.ts';
import { capturePath } from '../../support/conformance.ts';
import { installPacked, root } from '../../support/packed-package.ts';

// The library as another project installs it: from the packed package, in an otherwise empty folder.

const run = promisify(execFile);
const FILES = {
  'quote.bin': 'tdx/v4-uptodate.quote',
  'collateral.json': 'tdx/v4-uptodate.collateral.json',
};

/** A program for a quote alone. The first examples of the page need a live machine. */
const OF_QUOTE = `import { readFile } from 'node:fs/promises';
import { recordedSources, verifyEvidence } from 'dstack-node/verify';

const verdict = await verifyEvidence(await readFile('quote.bin'), {
  at: new Date(),
  sources: recordedSources(await readFile('collateral.json', 'utf8')),
  accept: ['recording', 'any-application', 'any-os-image'],
});
console.log(verdict.claims.kind, verdict.claims.tcbStatus);`;

let folder = '';
let examples: readonly string[] = [];

beforeAll(async () => {
  folder = await mkdtemp(join(tmpdir(), 'library-'));
  await installPacked(folder);
  for (const [name, vector] of Object.entries(FILES)) await copyFile(capturePath(vector), join(folder, name));
  await writeFile(join(folder, 'gpus.json'), h100.bundle);
  await writeFile(join(folder, 'nvidia.json'), nvidiaRecording(h100));
  const page = await readFile(join(root, 'docs/guides/verify-library.md'), 'utf8');
  examples = [...page.matchAll(/```js\n(.*?)```/gs)].map(([, code]) => code ?? '');
}, 180_000);

afterAll(() => rm(folder, { recursive: true, force: true }));

/** Runs an example at the time its evidence is from. */
async function example(code: string, at: number): Promise<string> {
  const program = join(folder, 'example.mjs');
  await writeFile(program, code.replace('new Date()', `new Date(${at * 1000})`));
  return (await run(process.execPath, [program], { cwd: folder })).stdout;
}

test('a program accepts a quote', async () => {
  expect(await example(OF_QUOTE, 1_752_919_234)).toBe('tdx-quote UpToDate\n');
});

test('and throws when collateral has expired', async () => {
  await expect(example(OF_QUOTE, 1_752_919_235)).rejects.toMatchObject({
    stderr: expect.stringMatching(/VerificationError.*CRL_EXPIRED/s) as string,
  });
});

test('the example of the page judges a GPU, and throws while collateral is missing', async () => {
  await expect(example(examples.find((code) => code.includes('judgeGpus(')) ?? '', h100.at)).rejects.toThrow(
    '4 of the answers that NVIDIA publishes',
  );
});
