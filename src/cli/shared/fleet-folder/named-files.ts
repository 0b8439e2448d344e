// The files that the operator names in fleet.toml or on the command line. The commands only read them, apart
// from the one migration of fleet.toml.
import { existsSync, realpathSync, statSync } from 'node:fs';
import { basename, dirname, join, resolve } from 'node:path';
import { DEVELOPMENT_ROOT_FILES } from '../../../lib/config/development-root-files.ts';
import { keep, readKept } from './disk.ts';
import type { Folder } from './paths.ts';

/** The absolute path of fleet.toml, and its folder. */
export function locateFleetFile(givenPath: string): Folder & { readonly path: string } {
  const path = resolve(givenPath);
  return { path, directory: dirname(path) };
}

/** Replaces fleet.toml atomically. Its permissions stay, and so does a link to it. */
export const rewriteFleetFile = (path: string, text: string): Promise<void> =>
  keep(realpathSync(path), text, statSync(path).mode & 0o777);

/** Resolves a path in fleet.toml against the folder of that file. */
export const namedPath = (directory: string, path: string): string => resolve(directory, path);

/** The name under which a host knows the OS image in this folder. */
export const imageName = (path: string): string => basename(path);

export const namedFileExists = (path: string): boolean => existsSync(path);

/** Reads a text file of bounded size. An error names the file. */
export const readNamedFile = (path: string): string => readKept(path);

/** The files of the simulated hardware in a folder of `dstack dev`. */
export function simulatorFiles(directory: string): Record<'images' | 'seed' | 'collateral' | 'tdxRoot', string> {
  return {
    images: join(directory, 'images.json'),
    seed: join(directory, 'seed'),
    collateral: join(directory, 'collateral.json'),
    tdxRoot: join(directory, DEVELOPMENT_ROOT_FILES.tdx),
  };
}
