import { execFile } from 'node:child_process';
import { hkdfSync } from 'node:crypto';
import { mkdirSync, readdirSync, readFileSync, symlinkSync, writeFileSync } from 'node:fs';
import { mkdtemp, rm } from 'node:fs/promises';
import { createRequire } from 'node:module';
import { tmpdir } from 'node:os';
import { dirname, join } from 'node:path';
import { fileURLToPath } from 'node:url';
import { promisify } from 'node:util';
import { build } from 'esbuild';
import { afterAll, beforeAll, describe, expect, it } from 'vitest';
import { fixtureKeys } from '../support/agent-fixture.ts';
import { documentedSnippet } from '../interop/documented-snippet.mjs';
import { ON_SERVERS, writePrograms } from '../interop/runtimes/probes.ts';
import { type ProbedSystem, startProbedSystem } from '../interop/runtimes/system.ts';
import { root } from '../support/packed-package.ts';
import { defaultAddonPath } from '../../src/native/addon-path.ts';
import { NOW, root as quoteRoot } from '../support/attestation/mini-platform.ts';
import { TDX_SAMPLE } from '../support/attestation/sample-quotes.ts';
import { startAgent } from '../support/running-agent.ts';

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

  it.each(['import.meta.resolve', 'require.resolve'])(
    "gives Node the verifier with Node's cryptography: %s",
    async (resolve) => {
      const program = `const require = process.getBuiltinModule('module').createRequire(process.cwd() + '/');
      process.stdout.write(${resolve}('@dstack/sdk/verify'))`;
      const { stdout } = await run(process.execPath, ['--input-type=module', '-e', program], { cwd: folder });
      expect(readFileSync(stdout.replace('file://', ''), 'utf8')).toContain('from "node:crypto"');
    },
  );

  it('verifies evidence as the services do', async () => {
    writeFileSync(join(folder, 'quote.bin'), TDX_SAMPLE.quote);
    writeFileSync(join(folder, 'collateral.json'), TDX_SAMPLE.collateral);
    const program = `import { readFileSync } from 'node:fs';
      import { recordedSources, verifyEvidence } from '@dstack/sdk/verify';
      const sources = recordedSources(readFileSync('collateral.json', 'utf8'));
      const quote = readFileSync('quote.bin');
      const roots = [Uint8Array.of(${quoteRoot.der.join()})];
      const { claims } = await verifyEvidence(new Uint8Array(quote), { at: new Date(${NOW * 1000}), sources, roots, accept: ['simulated', 'recording', 'any-application', 'any-os-image'] });
      process.stdout.write(claims.tcbStatus);`;
    writeFileSync(join(folder, 'verify.mjs'), program);
    expect((await run(process.execPath, ['verify.mjs'], { cwd: folder })).stdout).toBe('UpToDate');
  });

  it('has types under which the snippet compiles, without those of Node', async () => {
    const verify = `
      import { type EvidenceVerdict, verifyEvidence } from '@dstack/sdk/verify';
      export const verdict: Promise<EvidenceVerdict> = verifyEvidence(key, { at: new Date() });`;
    const uses = `
      declare const name: string | undefined;
      // @ts-expect-error The name may be missing.
      await client.getKey(name);
      export const fake: Pick<DstackClient, 'getKey'> = { getKey: async (path) => client.getKey(path) };
      export const narrow: Pick<DstackClient, 'getKey'> = { getKey: async (path: string) => client.getKey(path) };
      export class Logged extends DstackClient {
        override getKey(path: string) { return super.getKey(path); }
      }`;
    writeFileSync(
      join(folder, 'typed.mts'),
      `${load}\n${client}\n${call}\nexport const bytes: Uint8Array = key;${verify}${uses}`,
    );
    writeFileSync(join(folder, 'typed.cts'), "export { verifyEvidence } from '@dstack/sdk/verify';");
    const options = ['--noEmit', '--strict', '--module', 'node16', '--target', 'es2022', '--types', ''];
    await run(process.execPath, [tsc, ...options, 'typed.mts', 'typed.cts'], { cwd: folder });
  });

  it('gives `require` the module of `import` where Node can, and else the same names in CommonJS', async () => {
    const program = `const required = require('@dstack/sdk/verify');
      import('@dstack/sdk/verify').then((imported) => console.log(
        required.VerificationError === imported.VerificationError,
        Object.keys(imported).filter((name) => !(name in required))));`;
    const compare = async (...flags: string[]): Promise<string> =>
      (await run(process.execPath, [...flags, '-e', program], { cwd: folder })).stdout;
    expect([await compare(), await compare('--no-experimental-require-module')]).toEqual(['true []\n', 'false []\n']);
  });
});

// `npm test -- runtimes` runs the same probes from both tarballs, on every runtime and bundler.
describe('after esbuild with its defaults', () => {
  let system: ProbedSystem;
  let application = '';

  beforeAll(async () => {
    system = await startProbedSystem();
    application = join(folder, 'application');
    mkdirSync(join(application, 'node_modules'), { recursive: true });
    symlinkSync(root, join(application, 'node_modules/dstack-node'));
    symlinkSync(join(root, 'node_modules/@connectrpc'), join(application, 'node_modules/@connectrpc'));
    writePrograms(application, system.given);
  });
  afterAll(() => system.stop());

  /** By default the bundle lies where it cannot find dstack-node. */
  async function bundled(contents: string, format: 'cjs' | 'esm', place = folder): Promise<string> {
    const outfile = join(place, format === 'cjs' ? 'bundle.cjs' : 'bundle.mjs');
    const stdin = { contents, resolveDir: application };
    await build({ stdin, bundle: true, platform: 'node', format, outfile, logLevel: 'silent' });
    return outfile;
  }
  const outputOf = async (...args: string[]): Promise<string> => (await run(process.execPath, args)).stdout.trim();

  it.each(['cjs', 'esm'] as const)('every public entry works in the format %s', async (format) => {
    const program = `${ON_SERVERS.map((name, index) => `import { run as run${index} } from './${name}.mjs';`).join('')}
      (async () => { ${ON_SERVERS.map((name, index) => `console.log('${name}', await run${index}());`).join('')} })();`;
    expect(await outputOf(await bundled(program, format))).toBe(ON_SERVERS.map((name) => `${name} ok`).join('\n'));
  });

  it.each([[[]], [['--no-experimental-require-module']]])(
    "the SDK's verifier checks the connection after `require`, with %j",
    async (flags: string[]) => {
      const program = `const library = require('@dstack/sdk/verify');
        import('${root}/test/interop/runtimes/probes/verifier.mjs')
          .then(({ checkVerifier }) => checkVerifier(library, JSON.parse(process.argv[1])))
          .then(() => console.log(typeof library.createVerifiedFetch));`;
      const args = [...flags, '-e', program, JSON.stringify(system.given)];
      expect((await run(process.execPath, args, { cwd: folder })).stdout).toBe('function\n');
    },
  );

  it('the verifier for browsers needs no module of Node', async () => {
    const stdin = { contents: "export * from 'dstack-node/verify';", resolveDir: application };
    const { metafile } = await build({ stdin, bundle: true, write: false, metafile: true, logLevel: 'silent' });
    expect(Object.keys(metafile.inputs)).toEqual([expect.stringMatching(/dist\/verify\/verify\.mjs$/), '<stdin>']);
  });

  it.each(['cjs', 'esm'] as const)(
    'a bundle in %s loads the addon of the installed package, or says so',
    async (format) => {
      const program = `import { defaultAddonPath } from '${root}/dist/src/native/addon-path.js';
      import { loadNative } from '${root}/dist/src/native/loader.js';
      try { loadNative(); console.log(defaultAddonPath()); } catch (error) { console.log(error.message); }`;
      expect(await outputOf(await bundled(program, format, join(application, 'out')))).toBe(
        defaultAddonPath().replace(root, join(application, 'node_modules/dstack-node')),
      );
      expect(await outputOf(await bundled(program, format))).toMatch(/has no native addon: install dstack-node in its/);
    },
  );

  it('on a runtime without a TLS exporter, only session binding fails, and names the reason', async () => {
    const program = `import { TLSSocket } from 'node:tls';
      import { run as bound } from './bind-session.mjs';
      import { run as unbound } from './client.mjs';
      delete TLSSocket.prototype.exportKeyingMaterial;
      console.log(await unbound(), await bound());`;
    expect(await outputOf(await bundled(program, 'esm'))).toMatch(
      /^ok CONFIG_INVALID: session binding needs exportKeyingMaterial/,
    );
  });
});
