import { execFileSync } from 'node:child_process';
import { existsSync, mkdirSync, rmSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { Checkout } from './checkout.ts';
import { REPOSITORY } from './facts.ts';

/** Builds a commit of this repository's history with the packages that it locked. The result is kept in `build/`. */
export function buildRelease(commit: string): Checkout {
  const cwd = join(REPOSITORY, 'build/releases', commit);
  const stamp = join(cwd, 'dist/built');
  if (!existsSync(stamp)) {
    rmSync(cwd, { recursive: true, force: true });
    mkdirSync(cwd, { recursive: true });
    const input = execFileSync('git', ['archive', commit], { cwd: REPOSITORY, maxBuffer: 2 ** 30 });
    execFileSync('tar', ['-x'], { cwd, input });
    execFileSync('npm', ['ci', '--ignore-scripts', '--include=dev', '--no-audit', '--loglevel=error'], { cwd });
    execFileSync(process.execPath, ['node_modules/typescript/bin/tsc', '-p', 'tsconfig.build.json', '--noCheck'], {
      cwd,
    });
    writeFileSync(stamp, '');
  }
  return new Checkout(cwd);
}
