// The programs for Node, each inside a project that has installed its packages.
import { execFile } from 'node:child_process';
import { cpSync, mkdtempSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { fileURLToPath } from 'node:url';
import { promisify } from 'node:util';
import { CHECKOUT } from '../../rpc/servers.ts';
import type { Bench } from '../bench.ts';
import type { Command } from './program.ts';

const COMPILED = fileURLToPath(new URL('programs', import.meta.url));

/** Copies the programs into the project, where Node finds that project's packages for them. */
export function nodeProgram(project: string, name: string): Command {
  const folder = join(project, 'programs');
  cpSync(COMPILED, folder, { recursive: true });
  writeFileSync(join(folder, 'package.json'), '{"type":"module"}');
  return [process.execPath, join(folder, `${name}.js`)];
}

/** Installs the release of upstream's SDK whose `DstackClient` has the calls of ours. */
export async function upstreamSdk({ directory }: Bench): Promise<Command> {
  const project = mkdtempSync(join(directory, 'upstream-'));
  for (const file of ['package.json', 'package-lock.json'])
    cpSync(join(CHECKOUT, 'test/interop/js-sdk', file), join(project, file));
  await promisify(execFile)('npm', ['ci', '--ignore-scripts', '--no-audit', '--no-fund'], { cwd: project });
  return [...nodeProgram(project, 'agent-caller'), '@phala/dstack-sdk-0.5'];
}
