import { execFile } from 'node:child_process';
import { mkdtemp, readFile, rm } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { pathToFileURL } from 'node:url';
import { promisify } from 'node:util';
import { afterAll, beforeAll, expect, test } from 'vitest';
import * as library from '../../../src/attestation/index.ts';
import { needChromium, serve, withPage } from '../chromium.ts';
import { root } from '../packed-package.ts';
import { type Case, type Result, runCases } from './run-cases.mjs';

/** Registers tests that the verifier bundled for browsers gives the verdicts of the services, claims and texts included. */
export function testBundledVerifier(cases: readonly Case[]): void {
  let folder = '';
  let expected: readonly Result[] = [];

  beforeAll(async () => {
    folder = await mkdtemp(join(tmpdir(), 'browser-'));
    const bundle = `import { bundleVerifier } from './scripts/bundle-verifier.mjs';
    await bundleVerifier(process.argv[1]);`;
    await promisify(execFile)(process.execPath, ['--input-type=module', '-e', bundle, join(folder, 'verify.mjs')], {
      cwd: root,
    });
    expected = await runCases(library, cases);
  }, 180_000);

  // Chromium's helper processes may still write to its profile.
  afterAll(() => rm(folder, { recursive: true, force: true, maxRetries: 10 }));

  test('the bundle imports nothing, and gives the same verdicts in Node', async () => {
    const file = join(folder, 'verify.mjs');
    expect(await readFile(file, 'utf8')).not.toMatch(/^import\s|[^.\w](require|import)\(/m);
    expect(await readFile(join(folder, 'third-party-licenses.txt'), 'utf8')).toContain('@noble/curves');
    const bundled = (await import(pathToFileURL(file).href)) as typeof library;
    expect(await runCases(bundled, cases)).toEqual(expected);
  }, 120_000);

  test('and in a browser', async (context) => {
    needChromium(context);
    const site = await serve({
      '/': ['text/html', '<!doctype html>'],
      '/verify.mjs': ['text/javascript', await readFile(join(folder, 'verify.mjs'))],
      '/run-cases.mjs': ['text/javascript', await readFile(join(root, 'test/support/attestation/run-cases.mjs'))],
      '/cases.json': ['application/json', JSON.stringify(cases)],
    });
    const run = `Promise.all([import('/verify.mjs'), import('/run-cases.mjs'), fetch('/cases.json')])
    .then(async ([library, { runCases }, cases]) => runCases(library, await cases.json()))`;
    try {
      const results = await withPage(`${site.origin}/`, join(folder, 'profile'), ({ evaluate }) => evaluate(run));
      expect(results).toEqual(expected);
    } finally {
      site.close();
    }
  }, 180_000);
}
