// The folders of one project that hold the files of `dstack init`: that of its Compose file, and those of `--output` below it.
import { readdirSync, realpathSync, statSync } from 'node:fs';
import { join, resolve } from 'node:path';
import { attempt } from '../../attempt.ts';
import { composeFileIn } from '../compose/compose-files.ts';
import type { ComposeSource } from '../compose/docker-compose.ts';
import { readPrevious } from './manifest.ts';
import { APP_COMPOSE, EXPECT, idInSalt, plainHex, readExpectIn } from './project.ts';
import { resemblance } from '../compose/resemblance.ts';
import { pinOf, siteOf } from './site.ts';

/** Enough for `deploy/production`. */
const MAX_DEPTH = 2;
const MAX_FOLDERS = 1000;

export interface Output {
  readonly folder: string;
  readonly appId: string;
  /** Its `app-compose.json` records a choice of the id. */
  readonly isChosen: boolean;
  readonly compose: ComposeSource | null;
}

/** The project's other outputs for production. A folder that cannot be read is passed over. */
export function otherOutputs(project: string, own: string): Output[] {
  const real = (folder: string): string => attempt(() => realpathSync(folder)) ?? resolve(folder);
  return foldersBelow(project, MAX_DEPTH)
    .filter((folder) => real(folder) !== real(own))
    .flatMap((folder) => attempt(() => productionOutput(folder)) ?? []);
}

/** The KMS roots that the files of a project pin: those beside its Compose file, and those that `--output` put below it. */
export function pinsOfProject(project: string, compose: ComposeSource | null): string[] {
  const pinIn = (folder: string): string | undefined => {
    const previous = statSync(join(folder, APP_COMPOSE)).isFile() ? readPrevious(folder) : null;
    const belongs = folder === project || (previous !== null && isMadeFrom(previous, compose));
    return belongs ? pinOf(previous) : undefined;
  };
  return foldersBelow(project, MAX_DEPTH).flatMap((folder) => attempt(() => pinIn(folder)) ?? []);
}

/** False for the output of another Compose file in the same folder. */
export function isMadeFrom({ compose: written }: Pick<Output, 'compose'>, compose: ComposeSource | null): boolean {
  return written !== null && compose !== null && resemblance(written, compose).kind !== 'unrelated';
}

/** The nearest folder with a Compose file that may have written to `output`. */
export function projectOf(output: string): string | undefined {
  const candidates = [output, join(output, '..'), join(output, '../..')];
  return candidates.find(hasComposeFile);
}

/** A subfolder with a Compose file of its own is another project. */
function foldersBelow(folder: string, depth: number): string[] {
  const entries = depth === 0 ? null : attempt(() => readdirSync(folder, { withFileTypes: true }));
  const below = (entries ?? [])
    .filter(
      (entry) => (entry.isDirectory() || entry.isSymbolicLink()) && !['.git', 'node_modules'].includes(entry.name),
    )
    .slice(0, MAX_FOLDERS)
    .map(({ name }) => join(folder, name))
    .filter((one) => !hasComposeFile(one));
  return [folder, ...below.flatMap((one) => foldersBelow(one, depth - 1))];
}

const hasComposeFile = (folder: string): boolean => composeFileIn(folder) !== undefined;

function productionOutput(folder: string): Output | null {
  // Reading a named pipe would never end.
  if (![APP_COMPOSE, EXPECT].every((name) => statSync(join(folder, name)).isFile())) return null;
  const previous = readPrevious(folder);
  const expected = readExpectIn(folder);
  if (expected.appId === undefined || siteOf(previous, expected) !== 'production') return null;
  const isChosen = idInSalt(previous?.members['salt']) !== undefined;
  return { folder, appId: plainHex(expected.appId), isChosen, compose: previous?.compose ?? null };
}
