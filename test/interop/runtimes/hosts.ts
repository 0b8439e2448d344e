// The rows of the table in docs/guides/installing.md: each way to run the probes, with the tool's default settings.
import { mkdirSync, mkdtempSync, readdirSync, readFileSync, writeFileSync } from 'node:fs';
import { extname, join } from 'node:path';
import { serve, withPage } from '../../support/chromium.ts';
import { type Project, run } from './project.ts';

export interface Host {
  readonly row: string;
  readonly isBrowser?: true;
  /** Probes that do not work here, and the error by which each fails. */
  readonly limits?: Readonly<Record<string, RegExp>>;
  /** Resolves to "ok", or resolves or rejects with what went wrong. */
  run(probe: string, project: Project): Promise<string>;
}

const { dependencies } = JSON.parse(readFileSync(join(import.meta.dirname, 'package.json'), 'utf8')) as Readonly<
  Record<string, Readonly<Record<string, string>>>
>;

/** The pinned version of a tool. */
export const versionOf = (tool: string): string => dependencies?.[tool] ?? '';

const NODE = process.execPath;
const programOf = (probe: string): string => `${probe}.main.mjs`;
const esbuild = ({ folder, tools }: Project, ...args: string[]): Promise<string> =>
  run(folder, [join(tools, `@esbuild/linux-${process.arch}/bin/esbuild`), ...args]);
const vite = ({ folder, tools }: Project, ...args: string[]): Promise<string> =>
  run(folder, [NODE, join(tools, 'vite/bin/vite.js'), 'build', ...args]);

async function afterEsbuild(probe: string, project: Project, format: 'cjs' | 'esm'): Promise<string> {
  const bundle = join(project.elsewhere, `${probe}.${format === 'cjs' ? 'cjs' : 'mjs'}`);
  await esbuild(project, programOf(probe), '--bundle', '--platform=node', `--format=${format}`, `--outfile=${bundle}`);
  return run(project.elsewhere, [NODE, bundle]);
}

/** By default Jest runs CommonJS, so the probes are converted, as ts-jest or Babel would. The packages stay as they are. */
async function underJest(probe: string, project: Project, format: 'cjs' | 'esm'): Promise<string> {
  const test = `${probe}.test.${format === 'cjs' ? 'cjs' : 'mjs'}`;
  const source = `import { run } from './${probe}.mjs';
    test('${probe}', async () => expect(await run()).toBe('ok'), 120000);`;
  writeFileSync(join(project.folder, `${probe}.jest.mjs`), source);
  const options = ['--bundle', '--packages=external', '--platform=node', `--format=${format}`];
  await esbuild(project, `${probe}.jest.mjs`, ...options, `--outfile=${test}`);
  const flags = format === 'esm' ? ['--experimental-vm-modules'] : [];
  const jest = [NODE, ...flags, join(project.tools, 'jest/bin/jest.js'), '--runTestsByPath', test];
  await run(project.folder, jest, { TMPDIR: project.elsewhere });
  return 'ok';
}

const pageOf = (script: string): string => `<!doctype html><script type="module" src="${script}"></script>`;

/** Opens a page in Chromium, and waits for the outcome of its probe. */
export function inChromium(url: string, { elsewhere }: Project): Promise<string> {
  const waitForOutcome = `(async () => {
    for (let tries = 0; tries < 600 && !globalThis.outcome; tries++) await new Promise((go) => setTimeout(go, 100));
    return globalThis.outcome ?? 'the script of the page did not start';
  })()`;
  const profile = join(mkdtempSync(join(elsewhere, 'chromium-')), 'profile');
  return withPage(url, profile, (page) => page.evaluate<string>(waitForOutcome));
}

async function fromFolder(site: string, project: Project): Promise<string> {
  const types: Readonly<Record<string, string>> = { '.html': 'text/html', '.js': 'text/javascript' };
  const files = readdirSync(site, { recursive: true, encoding: 'utf8' }).flatMap((name) => {
    const type = types[extname(name)];
    return type === undefined ? [] : [[`/${name}`, [type, readFileSync(join(site, name))]] as const];
  });
  const server = await serve(Object.fromEntries(files));
  return inChromium(`${server.origin}/index.html`, project).finally(() => server.close());
}

const ONLY_NODE = /^UNSUPPORTED_RUNTIME: mutualTls does not run on/;
const NO_MODULES = /Cannot use import statement outside a module|Unexpected token 'export'|Must use import to load/;

export const HOSTS: readonly Host[] = [
  {
    row: `Node.js ${process.versions.node}`,
    run: (probe, { folder }) => run(folder, [NODE, programOf(probe)]),
  },
  {
    row: `Bun ${versionOf('bun')}`,
    limits: { 'mutual-tls': ONLY_NODE },
    run: (probe, { folder, tools, elsewhere }) =>
      run(folder, [join(tools, '@oven/bun-linux-x64/bin/bun'), '--no-install', programOf(probe)], { HOME: elsewhere }),
  },
  {
    row: `Deno ${versionOf('deno')}`,
    limits: { 'mutual-tls': ONLY_NODE, 'bind-session': /^CONFIG_INVALID: session binding needs exportKeyingMaterial/ },
    run: (probe, { folder, tools, elsewhere }) =>
      run(
        folder,
        [join(tools, '@deno/linux-x64-glibc/deno'), 'run', '--allow-all', '--cached-only', programOf(probe)],
        {
          DENO_DIR: join(elsewhere, 'deno'),
        },
      ),
  },
  {
    row: `Jest ${versionOf('jest')}`,
    limits: { verify: NO_MODULES, client: NO_MODULES, 'bind-session': NO_MODULES, gen: NO_MODULES },
    run: (probe, project) => underJest(probe, project, 'cjs'),
  },
  {
    row: `Jest ${versionOf('jest')}, ES modules`,
    run: (probe, project) => underJest(probe, project, 'esm'),
  },
  {
    row: `esbuild ${versionOf('esbuild')} for Node.js, CommonJS`,
    run: (probe, project) => afterEsbuild(probe, project, 'cjs'),
  },
  {
    row: `esbuild ${versionOf('esbuild')} for Node.js, ES modules`,
    run: (probe, project) => afterEsbuild(probe, project, 'esm'),
  },
  {
    row: `esbuild ${versionOf('esbuild')} for browsers`,
    isBrowser: true,
    async run(probe, project) {
      const site = join(project.elsewhere, `esbuild-${probe}`);
      await esbuild(project, programOf(probe), '--bundle', `--outfile=${join(site, 'main.js')}`);
      writeFileSync(join(site, 'index.html'), pageOf('/main.js'));
      return fromFolder(site, project);
    },
  },
  {
    row: `Vite ${versionOf('vite')}, SSR build`,
    async run(probe, project) {
      await vite(project, '--ssr', programOf(probe));
      return run(project.folder, [NODE, join('dist', programOf(probe))]);
    },
  },
  {
    row: `Vite ${versionOf('vite')} for browsers`,
    isBrowser: true,
    async run(probe, project) {
      const site = join(project.folder, `vite-${probe}`);
      mkdirSync(site);
      writeFileSync(join(site, 'index.html'), pageOf(`../${programOf(probe)}`));
      await vite(project, site);
      return fromFolder(join(site, 'dist'), project);
    },
  },
];
