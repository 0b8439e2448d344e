import { execFile } from 'node:child_process';
import { hkdfSync } from 'node:crypto';
import { readdirSync, writeFileSync } from 'node:fs';
import { mkdtemp, rm } from 'node:fs/promises';
import { createRequire } from 'node:module';
import { tmpdir } from 'node:os';
import { dirname, join } from 'node:path';
import { fileURLToPath } from 'node:url';
import { promisify } from 'node:util';
import { afterAll, beforeAll, describe, expect, it } from 'vitest';
import { fixtureKeys } from '../support/agent-fixture.js';
import { documentedSnippet } from '../interop/documented-snippet.mjs';
import { NOW, root as quoteRoot } from '../support/attestation/mini-platform.js';
import { TDX_SAMPLE } from '../support/attestation/sample-quotes.js';
import { startAgent } from '../support/running-agent.js';

const run = promisify(execFile);
const source = fileURLToPath(new URL('../../sdk/typescript', import.meta.url));
const tsc = join(dirname(createRequire(import.meta.url).resolve('typescript/package.json')), 'bin/tsc');

const { load, client, call } = documentedSnippet('TypeScript');
const print = "process.stdout.write(Buffer.from(key).toString('hex'));";
const EXPECTED = Buffer.from(hkdfSync('sha256', fixtureKeys().k256Key, 'RATLS', 'my-api-key', 32)).toString('hex');

/** An application's folder with nothing in it but the packed client. */
let folder = '';

beforeAll(async () => {
  folder = await mkdtemp(join(tmpdir(), 'sdk-'));
  await run('npm', ['pack', '--pack-destination', folder], { cwd: source });
  const [archive = ''] = readdirSync(folder);
  await run('npm', ['install', '--offline', '--no-audit', '--no-fund', `./${archive}`], { cwd: folder });
}, 180_000);

afterAll(() => rm(folder, { recursive: true, force: true }));

async function runAgainstAgent(file: string, program: string): Promise<string> {
  writeFileSync(join(folder, file), program);
  const agent = await startAgent();
  const env = { ...process.env, DSTACK_SIMULATOR_ENDPOINT: agent.directory.dstackSock };
  return (await run(process.execPath, [file], { cwd: folder, env })).stdout;
}

describe('@dstack/sdk, packed and installed', () => {
  it('brings no other package', () => {
    const visible = (path: string): string[] => readdirSync(join(folder, path)).filter((name) => !name.startsWith('.'));
    expect([visible('node_modules'), visible('node_modules/@dstack')]).toEqual([['@dstack'], ['sdk']]);
  });

  it('runs the documented snippet', async () => {
    expect(await runAgainstAgent('snippet.mjs', [load, client, call, print].join('\n'))).toBe(EXPECTED);
  });

  it('runs it from CommonJS', async () => {
    const required = load.replace(/^import (.*) from (.*);$/, 'const $1 = require($2);');
    const program = `${required}\n${client}\n(async () => { ${call} ${print} })();`;
    expect(await runAgainstAgent('snippet.cjs', program)).toBe(EXPECTED);
  });

  it('verifies evidence as the services do, without Node', async () => {
    writeFileSync(join(folder, 'quote.bin'), TDX_SAMPLE.quote);
    writeFileSync(join(folder, 'collateral.json'), TDX_SAMPLE.collateral);
    const program = `import { readFileSync } from 'node:fs';
      import { recordedSources, verifyEvidence } from '@dstack/sdk/verify';
      const sources = recordedSources(readFileSync('collateral.json', 'utf8'));
      const quote = readFileSync('quote.bin');
      const roots = [Uint8Array.of(${quoteRoot.der.join()})];
      delete globalThis.Buffer;
      const { claims } = await verifyEvidence(new Uint8Array(quote), { at: new Date(${NOW * 1000}), sources, roots });
      process.stdout.write(claims.tcbStatus);`;
    writeFileSync(join(folder, 'verify.mjs'), program);
    expect((await run(process.execPath, ['verify.mjs'], { cwd: folder })).stdout).toBe('UpToDate');
  });

  it('has types under which the snippet compiles, without those of Node', async () => {
    const verify = `
      import { type EvidenceVerdict, verifyEvidence } from '@dstack/sdk/verify';
      export const verdict: Promise<EvidenceVerdict> = verifyEvidence(key, { at: new Date() });`;
    const released = `
      declare const name: string | undefined;
      await client.getKey(name);
      export const noArguments: Parameters<DstackClient['getKey']> = [];
      export const fake: Pick<DstackClient, 'getKey'> = { getKey: async (path) => client.getKey(path) };
      export const narrow: Pick<DstackClient, 'getKey'> = { getKey: async (path: string) => client.getKey(path) };
      export class Logged extends DstackClient {
        override getKey(path: string) { return super.getKey(path); }
      }`;
    writeFileSync(
      join(folder, 'typed.mts'),
      `${load}\n${client}\n${call}\nexport const bytes: Uint8Array = key;${verify}${released}`,
    );
    const options = ['--noEmit', '--strict', '--module', 'nodenext', '--target', 'es2022', '--types', ''];
    await run(process.execPath, [tsc, ...options, 'typed.mts'], { cwd: folder });
  });
});
