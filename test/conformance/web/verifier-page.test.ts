import { execFile } from 'node:child_process';
import { mkdtemp, readdir, readFile, rm, writeFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { extname, join } from 'node:path';
import { promisify } from 'node:util';
import { afterAll, beforeAll, expect, test } from 'vitest';
import { h100 } from '../../support/attestation/gpu-vectors.js';
import { nvidiaRecording } from '../../support/attestation/nvidia-services.js';
import { needChromium, type Page, serve, withPage } from '../../support/chromium.js';
import { root } from '../../support/packed-package.js';

const TYPES: Readonly<Record<string, string>> = {
  '.html': 'text/html',
  '.css': 'text/css',
  '.js': 'text/javascript',
  '.mjs': 'text/javascript',
};

let folder = '';
let site: Awaited<ReturnType<typeof serve>> | null = null;

beforeAll(async () => {
  folder = await mkdtemp(join(tmpdir(), 'page-'));
  await promisify(execFile)(process.execPath, [join(root, 'scripts/build-page.mjs'), join(folder, 'site')]);
  const files: Record<string, readonly [string, Uint8Array]> = {};
  for (const name of await readdir(join(folder, 'site')))
    files[`/${name}`] = [TYPES[extname(name)] ?? 'text/plain', await readFile(join(folder, 'site', name))];
  site = await serve(files);
  await writeFile(join(folder, 'gpus.json'), h100.bundle);
  await writeFile(join(folder, 'nvidia.json'), nvidiaRecording(h100));
});

afterAll(async () => {
  site?.close();
  await rm(folder, { recursive: true, force: true });
});

/** Chooses files as a person does. */
async function choose(page: Page, id: string, files: readonly string[]): Promise<void> {
  const { result } = await page.send<{ readonly result: { readonly objectId: string } }>('Runtime.evaluate', {
    expression: `document.getElementById('${id}')`,
  });
  await page.send('DOM.setFileInputFiles', { files, objectId: result.objectId });
}

/** The first line of the page once it is a verdict, and the checks. */
async function verdictOn(
  page: Page,
  file: string,
): Promise<{ readonly headline: string; readonly checks: readonly string[] }> {
  await page.evaluate("document.getElementById('headline').textContent = ''");
  await choose(page, 'evidence', [file]);
  return page.evaluate(`new Promise((resolve) => {
    const look = () => {
      const headline = document.getElementById('headline').textContent;
      if (headline === '' || headline.startsWith('Checking')) return setTimeout(look, 20);
      resolve({ headline, checks: [...document.querySelectorAll('#checks li')].map((row) => row.innerText) });
    };
    look();
  })`);
}

test('the page judges a real GPU under the built-in roots', async (context) => {
  needChromium(context);
  await withPage(`${site?.origin}/index.html`, join(folder, 'profile'), async (page) => {
    await page.evaluate(
      `document.getElementById('at').value = '${new Date(h100.at * 1000).toISOString().slice(0, 19)}'`,
    );
    await choose(page, 'collateral', [join(folder, 'nvidia.json')]);
    await page.evaluate("document.getElementById('roots').value = ''");
    const gpu = await verdictOn(page, join(folder, 'gpus.json'));
    expect(gpu.headline).toBe('1 genuine NVIDIA GPU, not everything was checked');
    expect(gpu.checks.find((row) => /firmware/i.test(row))).toContain('Passed');
    expect(gpu.checks.find((row) => /in one machine/i.test(row))).toContain('Not checked');
  });
}, 180_000);
