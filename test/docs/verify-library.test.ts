import { execFile } from 'node:child_process';
import { createHash } from 'node:crypto';
import { copyFile, mkdtemp, readFile, rm, writeFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { promisify } from 'node:util';
import { afterAll, beforeAll, expect, test } from 'vitest';
import { COMPOSE_HASH, writeMachineWithGpus } from '../support/attestation/gpu-machine.ts';
import { NOW as QUOTED_AT, root as quoteRoot } from '../support/attestation/mini-platform.ts';
import { nvidiaRecording } from '../support/attestation/nvidia-services.ts';
import { sampleGpu } from '../support/attestation/sample-gpu.ts';
import { TDX_SAMPLE } from '../support/attestation/sample-quotes.ts';
import { startMachine } from '../support/cli/machines.ts';
import { IMAGE, NOW } from '../support/development-kms.ts';
import { installPacked, root } from '../support/packed-package.ts';
import { call } from '../support/running-agent.ts';
import { hex } from '../support/vectors.ts';
import { OTHER_DEMANDS } from '../support/verifier/one-check.ts';
import { MACHINE_KINDS } from '../../src/cli/dev/platforms.ts';

// The library as another project installs it: from the packed package, in an otherwise empty folder.

const run = promisify(execFile);

const QUOTE_ROOTS = `roots: [Uint8Array.of(${quoteRoot.der.join()})]`;

/** Puts the roots and the nonce of generated evidence into the examples for real hardware. */
const adapted = (code: string): string =>
  code
    .replace('nvidiaRoots()', "{ device: await readFile('device.der'), reference: await readFile('reference.der') }")
    .replace(/(?<=nonce: Buffer.from\(')\w+/, hex(sampleGpu.nonce));

let folder = '';
let examples: readonly string[] = [];

beforeAll(async () => {
  folder = await mkdtemp(join(tmpdir(), 'library-'));
  await installPacked(folder);
  await writeFile(join(folder, 'gpus.json'), sampleGpu.bundle);
  await writeFile(join(folder, 'nvidia.json'), nvidiaRecording(sampleGpu));
  await writeFile(join(folder, 'quote.bin'), TDX_SAMPLE.quote);
  await writeFile(join(folder, 'quote-collateral.json'), TDX_SAMPLE.collateral);
  await writeMachineWithGpus(folder);
  await writeFile(
    join(folder, 'gpu-expect.json'),
    JSON.stringify({ version: 1, composeHashes: [COMPOSE_HASH], osImages: [hex(IMAGE)] }),
  );
  await writeFile(
    join(folder, 'images.json'),
    JSON.stringify({ [hex(IMAGE)]: MACHINE_KINDS.tdx.image(IMAGE).launches }),
  );
  const page = await readFile(join(root, 'docs/guides/verify-library.md'), 'utf8');
  examples = [...page.matchAll(/```js\n(.*?)```/gs)].map(([, code]) => adapted(code ?? ''));
}, 180_000);

afterAll(() => rm(folder, { recursive: true, force: true }));

/**
 * Starts a simulated machine, and writes the files that the first three examples read.
 * @returns a function that points an example at that machine and its vendor
 */
async function startApplication(): Promise<(code: string) => string> {
  const { url, trust, composeFile, osImage } = await startMachine('tdx');
  const composeHashes = [
    createHash('sha256')
      .update(await readFile(composeFile))
      .digest('hex'),
  ];
  await writeFile(join(folder, 'expect.json'), JSON.stringify({ version: 1, composeHashes, osImages: [osImage] }));
  await copyFile(String(trust.collateral), join(folder, 'collateral.json'));
  await writeFile(join(folder, 'sent.bin'), 'sent');
  const { json } = await call(null, `${url}/attestation?challenge=${hex(Buffer.from('sent'))}`);
  await writeFile(join(folder, 'response.json'), JSON.stringify(json));
  const simulated = `accept: ['simulated'],
    roots: await Promise.all(${JSON.stringify(trust.roots)}.map((file) => readFile(file))),
    images: library.knownImages(await readFile('${trust.knownMeasurements}')),
    sources: library.recordedSources(await readFile('collateral.json'))`;
  return (code) =>
    `import * as library from 'dstack-node/verify';\n${code}`
      .replaceAll('https://app.example.com', url)
      .replace("'challenge.bin'", "'sent.bin'")
      .replace("await readFile('expect.json'));\ncons", `await readFile('expect.json'), { ${simulated} });\ncons`)
      .replace('at: new Date(),', `$& ${simulated},`);
}

/** Runs an example at the time its evidence is from. */
async function example(index: number, at: number): Promise<string> {
  const program = join(folder, `example-${index}.mjs`);
  await writeFile(program, (examples[index] ?? '').replace('new Date()', `new Date(${at * 1000})`));
  return (await run(process.execPath, [program], { cwd: folder })).stdout;
}

async function output(code: string): Promise<string> {
  await writeFile(join(folder, 'application.mjs'), code);
  return (await run(process.execPath, ['application.mjs'], { cwd: folder })).stdout;
}

test('the first example of the page gives the TLS key of an application, and throws for another', async () => {
  const code = (await startApplication())(examples[0] ?? '');
  expect(await output(code)).toMatch(/^SIMULATED, application and operating system as expected sha256\/\/\S{44}\n$/);
  await writeFile(join(folder, 'expect.json'), JSON.stringify({ version: 1, composeHashes: ['00'.repeat(32)] }));
  await expect(output(code)).rejects.toThrow('COMPOSE_HASH_MISMATCH');
}, 60_000);

test('the second one calls the application, and sends nothing to another', async () => {
  const code = (await startApplication())(examples[1] ?? '').replace('/orders', '/prpc/Version');
  expect(await output(code)).toMatch(/^200 \{"version"/);
  await writeFile(join(folder, 'expect.json'), JSON.stringify({ version: 1, composeHashes: ['00'.repeat(32)] }));
  await expect(output(code)).rejects.toThrow('COMPOSE_HASH_MISMATCH');
}, 60_000);

test('the third one judges a saved response, and prints its rows', async () => {
  const [first, ...rows] = (await output((await startApplication())(examples[2] ?? ''))).split('\n');
  expect(first).toBe('true SIMULATED, application and operating system as expected, connection not checked');
  expect(rows).toContain('passed challenge the evidence was made for this question');
}, 60_000);

test('the fourth one judges a GPU, and throws while collateral is missing', async () => {
  await expect(example(3, sampleGpu.at)).rejects.toThrow('3 of the answers that NVIDIA publishes');
});

test('the fifth one judges a machine with its GPUs', async () => {
  expect(await example(4, NOW)).toBe('GH100 on expected-code\n'.repeat(2));
});

test('it needs no native code, child process, thread, file or socket', async () => {
  const program = join(folder, 'alone.mjs');
  const text = (name: string): string => JSON.stringify(name);
  const [quote, collateral] = await Promise.all([
    readFile(join(folder, 'quote.bin'), 'base64'),
    readFile(join(folder, 'quote-collateral.json'), 'utf8'),
  ]);
  await writeFile(
    program,
    `import { createHook } from 'node:async_hooks';
      const kinds = new Set();
      const hook = createHook({ init: (id, kind) => kinds.add(kind) }).enable();
      const { recordedSources, verifyEvidence } = await import('dstack-node/verify');
      const evidence = Buffer.from(${text(quote)}, 'base64');
      const sources = recordedSources(${text(collateral)});
      const { accepted } = await verifyEvidence(evidence, { at: new Date(${QUOTED_AT * 1000}), sources, ${QUOTE_ROOTS}, accept: ${JSON.stringify(OTHER_DEMANDS)} });
      hook.disable();
      console.log(accepted, [...kinds].filter((kind) => /TCP|UDP|PIPE|ADDRINFO|TLS|HTTP/.test(kind)));`,
  );
  // With this flag Node refuses addons, processes, threads and writing files.
  const { stdout } = await run(process.execPath, ['--permission', '--allow-fs-read=*', program], { cwd: folder });
  expect(stdout).toBe('true []\n');
});

test.each([
  ['node16', 'node16'],
  ['esnext', 'bundler'],
])('its types resolve with module %s and moduleResolution %s, without types of Node', async (module, resolution) => {
  await writeFile(
    join(folder, 'consumer.mts'),
    `import { createVerifiedFetch, type EvidenceVerdict, judgeEvidence, publicServices, recordedSources, VerificationError } from 'dstack-node/verify';
    export const fetchSite: typeof fetch = createVerifiedFetch('https://app.example.com', '{}');
    export async function appOf(evidence: Uint8Array, collateral: string): Promise<string | null> {
      const sources = collateral === '' ? publicServices(fetch) : recordedSources(collateral);
      const verdict: EvidenceVerdict = await judgeEvidence(evidence, { at: new Date(), sources });
      if (verdict.refusal instanceof VerificationError && verdict.refusal.code === 'QUOTE_SIGNATURE_INVALID') return null;
      // @ts-expect-error: there is no such code
      if (verdict.refusal?.code === 'NO_SUCH_CODE') return null;
      // @ts-expect-error: the time is required
      await judgeEvidence(evidence, {});
      return verdict.application?.appId ?? null;
    }`,
  );
  const options = ['--noEmit', '--strict', '--target', 'es2022', '--types', '', '--module', module];
  const tsc = join(root, 'node_modules/typescript/bin/tsc');
  await run(process.execPath, [tsc, ...options, '--moduleResolution', resolution, 'consumer.mts'], {
    cwd: folder,
  }).catch((error: Error & { stdout?: string }) => expect(error.stdout || error.message).toBe(''));
});
