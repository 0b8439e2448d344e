import { execFile } from 'node:child_process';
import { cpSync, mkdirSync, mkdtempSync, symlinkSync } from 'node:fs';
import { createRequire } from 'node:module';
import { join } from 'node:path';
import { pathToFileURL } from 'node:url';
import { promisify } from 'node:util';
import { CHECKOUT } from '../rpc/servers.ts';
import type { Bench } from './bench.ts';

/** @returns the folder of a user's project, which has installed `dstack-node` and the packed TypeScript SDK */
export async function userProject({ directory, installed }: Bench): Promise<string> {
  const project = mkdtempSync(join(directory, 'project-'));
  const sdk = join(project, 'node_modules/@dstack/sdk');
  mkdirSync(sdk, { recursive: true });
  const pack = 'tar -xzf "$(npm pack --silent --ignore-scripts "$0")" --strip-components 1';
  await promisify(execFile)('sh', ['-c', pack, join(CHECKOUT, 'sdk/typescript')], { cwd: sdk });
  for (const folder of ['dist/src', 'dist/gen', 'dist/sdk'])
    cpSync(join(CHECKOUT, folder), join(installed, folder), { recursive: true });
  symlinkSync(installed, join(project, 'node_modules/dstack-node'));
  return project;
}

/** Imports a package by its name, as a program in that project does. */
export function importIn<Module>(project: string, name: string): Promise<Module> {
  return import(pathToFileURL(createRequire(join(project, 'main.js')).resolve(name)).href) as Promise<Module>;
}
