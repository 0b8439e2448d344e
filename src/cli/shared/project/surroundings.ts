// The folders around an `app-compose.json` tell more about its id than the file itself does. The lean KMS has
// no-surroundings.ts in place of this file.
import { readdirSync, statSync } from 'node:fs';
import { dirname, join, resolve } from 'node:path';
import { hex } from '../../../lib/encoding/hex.ts';
import { attempt } from '../../attempt.ts';
import { composeInside } from '../compose/docker-compose.ts';
import { type Resemblance, resemblance } from '../compose/resemblance.ts';
import { readPrevious } from './manifest.ts';
import { isMadeFrom, otherOutputs, projectOf } from './outputs.ts';
import { APP_COMPOSE, EXPECT, plainHex, readAppCompose, readExpectIn } from './project.ts';
import { siteOf } from './site.ts';

export function holdsDevelopmentFiles(folder: string): boolean {
  return attempt(() => siteOf(readPrevious(folder), readExpectIn(folder))) === 'development';
}

/** Another folder of the same project whose id was chosen with `--new-id`. @param text of the file at `path` */
export function separatedFolder(path: string, text: string): string | undefined {
  const project = projectOf(dirname(path));
  const outputs = project === undefined ? [] : otherOutputs(project, dirname(path));
  return outputs.find((output) => output.isChosen && isMadeFrom(output, composeInside(text)))?.folder;
}

const MAX_NEIGHBOURS = 1000;

/** A version of some application, in a folder beside that of the file to allow. */
export interface Neighbour {
  readonly path: string;
  readonly name: string;
  readonly hash: string;
  /** Null unless the `expect.json` beside it lists it. */
  readonly appId: string | null;
  /** How much its Compose file resembles that of the version being allowed. */
  readonly resemblance: Resemblance['kind'];
}

/**
 * A policy has only hashes, and its readers refuse any further field. So what a listed version is can be learnt
 * only from a file with that hash. Copies of a project tend to lie side by side. Those folders may belong to anybody, so
 * one that cannot be read is skipped.
 */
export function neighboursOf(file: string): Neighbour[] {
  const own = composeInside(readAppCompose(file).text);
  if (own === null) return [];
  const parent = resolve(dirname(file), '..');
  return (attempt(() => readdirSync(parent)) ?? []).slice(0, MAX_NEIGHBOURS).flatMap((name) => {
    const path = join(parent, name, APP_COMPOSE);
    const found = ifRegularFile(path, () => readAppCompose(path));
    const compose = found && composeInside(found.text);
    if (!found || !compose) return [];
    const hash = hex(found.hash);
    const expected = ifRegularFile(join(parent, name, EXPECT), () => readExpectIn(join(parent, name)));
    const isDescribed = expected?.composeHashes?.map(plainHex).includes(hash) === true;
    const appId = isDescribed && expected.appId !== undefined ? plainHex(expected.appId) : null;
    return [{ path, name: compose.name, hash, appId, resemblance: resemblance(compose, own).kind }];
  });
}

/** Reading a named pipe would block the command while it holds the policy's lock. */
function ifRegularFile<T>(path: string, read: () => T): T | null {
  return attempt(() => (statSync(path).isFile() ? read() : null));
}
