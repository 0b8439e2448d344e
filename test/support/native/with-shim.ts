import { execFileSync } from 'node:child_process';
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { fileURLToPath } from 'node:url';
import { afterAll, beforeAll } from 'vitest';
import { callElsewhere, type Outcome } from './call-elsewhere.ts';

export type ShimCall = (
  env: Readonly<Record<string, string>>,
  operation: string,
  options: Readonly<Record<string, unknown>>,
) => Promise<Outcome>;

const here = (name: string): string => fileURLToPath(new URL(name, import.meta.url));

type Library = 'vsock-shim' | 'fake-nvml' | 'no-ipv6';

export function compileLibrary(name: Library, output: string): void {
  const flags = ['-std=c++23', '-O1', '-fPIC', '-shared', '-Wall', '-Wextra', '-Werror'];
  execFileSync(process.env['CXX'] ?? 'c++', [...flags, here(`${name}.cc`), '-o', output, '-ldl'], { stdio: 'inherit' });
}

/** Compiles `<name>.cc` for the tests of this file. Returns a function that gives the library's path. */
export function buildLibrary(name: Library): () => string {
  const folder = mkdtempSync(join(tmpdir(), `${name}-`));
  const shim = join(folder, `${name}.so`);
  beforeAll(() => compileLibrary(name, shim));
  afterAll(() => rmSync(folder, { recursive: true, force: true }));
  return () => shim;
}

/** Each call runs the addon in a process whose vsock connections go to the shim. */
export function withShim(): ShimCall {
  const shim = buildLibrary('vsock-shim');
  return (env, operation, options) => callElsewhere(operation, options, { ...env, LD_PRELOAD: shim() });
}
