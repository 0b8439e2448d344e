// A folder with an application's files, and `dstack init` run on it in this process.
import { generateKeyPairSync } from 'node:crypto';
import { existsSync, mkdirSync, readFileSync, writeFileSync } from 'node:fs';
import { readFile } from 'node:fs/promises';
import { join } from 'node:path';
import { vi } from 'vitest';
import { init, type InitOptions } from '../../../src/cli/init/command.ts';
import { readExpectIn } from '../../../src/cli/shared/project/project.ts';
import { cleanups } from '../cleanups.ts';
import { scratch } from '../native/addon.ts';

export const newRoot = (): string =>
  generateKeyPairSync('ec', { namedCurve: 'P-256' }).publicKey.export({ type: 'spki', format: 'der' }).toString('hex');

export const DIGEST = `@sha256:${'ab'.repeat(32)}`;
export const IMAGE = `web${DIGEST}`;
/** Files for production must name an OS image. */
export const osImage = ['cd'.repeat(32)];
export const SOCKET = '/var/run/dstack.sock:/var/run/dstack.sock';

/** The shell is not one of `dstack dev`, and the user has no development system, until `enterDevelopment`. */
export async function project(files: Record<string, string> = {}) {
  const folder = await scratch();
  const at = (name: string): string => join(folder, name);
  const write = (name: string, text: string): void => writeFileSync(at(name), text);
  const read = (name: string): string => readFileSync(at(name), 'utf8');
  for (const [name, text] of Object.entries(files)) write(name, text);
  vi.stubEnv('DSTACK_DEV_DIR', '').stubEnv('HOME', folder);
  cleanups.push(() => void vi.unstubAllEnvs());
  const io = { readFile: (path: string) => readFile(path), now: () => 0, out() {}, err() {} };
  return {
    folder,
    at,
    write,
    read,
    has: (name: string) => existsSync(at(name)),
    members: () => JSON.parse(read('app-compose.json')) as Record<string, unknown>,
    expected: () => readExpectIn(folder),
    async init(options: Partial<InitOptions> = {}, file = 'compose.yaml') {
      const { text, json } = await init(at(file), { osImage: [], keepPrevious: false, force: false, ...options }, io);
      return {
        text,
        ...(json as Record<'warnings' | 'changes' | 'kept' | 'written', string[]> & { holders: object[] }),
      };
    },
    /** Leaves the `system.json` of a development system, and makes this its shell. */
    enterDevelopment(image: string, kmsRoot = newRoot(), platform?: string): string {
      const verification = { roots: [], collateral: '', knownMeasurements: '', gcpPcr0: [], gcpProjects: ['12'] };
      mkdirSync(at('system'), { recursive: true });
      write(
        'system/system.json',
        JSON.stringify({
          directory: at('system'),
          agentSocket: '',
          kmsUrl: '',
          kmsRoot,
          policyFile: '',
          osImage: image,
          platform,
          gpus: 2,
          verification,
        }),
      );
      vi.stubEnv('DSTACK_DEV_DIR', at('system'));
      return kmsRoot;
    },
  };
}
