// An application outside the checkout that has installed the two packed packages, with the tools in the folder above it.
import { execFile } from 'node:child_process';
import { copyFileSync, existsSync, mkdirSync, readdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { delimiter, dirname, join } from 'node:path';
import { promisify } from 'node:util';

export const root = join(import.meta.dirname, '../../..');
const MANIFESTS = ['package.json', 'package-lock.json'];
const QUIETLY = ['--ignore-scripts', '--no-audit', '--no-fund', '--prefer-offline', '--loglevel=error'];

export interface Project {
  /** The application's folder. */
  readonly folder: string;
  /** The `node_modules` of the tools. */
  readonly tools: string;
  /** A folder from which no package can be found. */
  readonly elsewhere: string;
}

/** The tools run on the pinned Node, and send no reports and no questions about updates. */
export const ENVIRONMENT = {
  ...process.env,
  PATH: [dirname(process.execPath), process.env['PATH']].join(delimiter),
  DENO_NO_UPDATE_CHECK: '1',
  DO_NOT_TRACK: '1',
  NEXT_TELEMETRY_DISABLED: '1',
  NO_COLOR: '1',
};

/** Resolves to the standard output of a command that must succeed. */
export async function run(cwd: string, [program = '', ...args]: readonly string[], env: object = {}): Promise<string> {
  const options = { cwd, env: { ...ENVIRONMENT, ...env }, timeout: 900_000, maxBuffer: 1 << 24 };
  return (await promisify(execFile)(program, args, options)).stdout.trim();
}

export async function createProject(scratch: string): Promise<Project> {
  const [workspace, packed, elsewhere] = [
    join(scratch, 'workspace'),
    join(scratch, 'packed'),
    join(scratch, 'elsewhere'),
  ];
  const folder = join(workspace, 'application');
  for (const path of [folder, packed, elsewhere]) mkdirSync(path, { recursive: true });
  await copyTools(workspace);

  await run(root, ['npm', 'pack', '--pack-destination', packed]);
  // The first command has just built the SDK.
  await run(join(root, 'sdk/typescript'), ['npm', 'pack', '--ignore-scripts', '--pack-destination', packed]);
  const { dependencies } = JSON.parse(readFileSync(join(root, 'package.json'), 'utf8')) as {
    readonly dependencies: Readonly<Record<string, string>>;
  };
  const forBrowsers = `@connectrpc/connect-web@${dependencies['@connectrpc/connect']}`;
  const tarballs = readdirSync(packed).map((name) => join(packed, name));
  writeFileSync(join(folder, 'package.json'), '{"private":true}\n');
  await run(folder, ['npm', 'install', '--no-package-lock', ...QUIETLY, ...tarballs, forBrowsers]);
  return { folder, tools: join(workspace, 'node_modules'), elsewhere };
}

/** They are installed once for each lock file. Next.js follows no symbolic link out of its workspace. */
async function copyTools(workspace: string): Promise<void> {
  const kept = join(root, 'build/interop/runtimes');
  const lock = readFileSync(join(import.meta.dirname, 'package-lock.json'), 'utf8');
  const stamp = join(kept, 'installed.txt');
  mkdirSync(kept, { recursive: true });
  for (const folder of [kept, workspace])
    for (const name of MANIFESTS) copyFileSync(join(import.meta.dirname, name), join(folder, name));
  if (!existsSync(stamp) || readFileSync(stamp, 'utf8') !== lock) {
    rmSync(stamp, { force: true });
    await run(kept, ['npm', 'ci', ...QUIETLY]);
    writeFileSync(stamp, lock);
  }
  // Hard links need one file system.
  const copy = ['cp', '--archive', '--force', 'node_modules', workspace];
  await run(kept, [...copy, '--link']).catch(() => run(kept, copy));
}
