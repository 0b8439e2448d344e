// A policy has only hashes, and its released readers refuse any further field. So what a listed version is can be
// learnt only from a file with that hash. Copies of a project tend to lie side by side.
import { readdirSync, statSync } from 'node:fs';
import { dirname, join, resolve } from 'node:path';
import { hex } from '../../lib/encoding/hex.js';
import { attempt } from '../attempt.js';
import { composeInside } from '../init/docker-compose.js';
import { APP_COMPOSE, EXPECT, plainHex, readAppCompose, readExpectIn } from '../init/project.js';
import { type Resemblance, resemblance } from '../init/resemblance.js';

const MAX_NEIGHBOURS = 1000;

/** A version of some application, in a folder beside that of the file to allow. */
export interface Neighbour {
  readonly path: string;
  readonly name: string;
  readonly hash: string;
  /** Null unless the `expect.json` beside it lists it. */
  readonly appId: string | null;
  /** To the file to allow. */
  readonly resemblance: Resemblance['kind'];
}

/** Those folders are anybody's, so what cannot be read is passed over. */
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

/** A named pipe would hold the command, and with it the lock of the policy. */
function ifRegularFile<T>(path: string, read: () => T): T | null {
  return attempt(() => (statSync(path).isFile() ? read() : null));
}
