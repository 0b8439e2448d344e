import { existsSync } from 'node:fs';
import { dirname, join, resolve } from 'node:path';
import { type ExpectFile, parseExpectFile } from '../../attestation/verdict/expect-file.js';
import { hex, readHex } from '../../lib/encoding/hex.js';
import { readJson } from '../../lib/encoding/json.js';
import { CommandError } from '../../lib/errors/command-error.js';
import { tryRead } from '../../lib/errors/format-error.js';
import { readWholeFileSync } from '../../lib/files/read-file.js';
import { type AppCompose, MAX_COMPOSE_BYTES, parseAppCompose } from '../../guest-agent/app-compose.js';

// The two files that describe an application. The id cannot be in the measured one: it outlives upgrades.

export const APP_COMPOSE = 'app-compose.json';
export const EXPECT = 'expect.json';

/** Lists what the settings gave last time. Without it, a line taken out of them would look like an edit by hand. */
export const LOCK = 'dstack-app.lock';

export const SEALED_FILES = ['.sealed-env', '.encrypted-env'];

export const plainHex = (text: string): string => hex(readHex(text));

/** The id of an application whose first version has this hash. */
export const firstAppId = (composeHash: string): string => composeHash.slice(0, 40);

export function readAppCompose(path: string): AppCompose {
  if (/\.ya?ml$/i.test(path))
    throw new CommandError(
      'USAGE',
      `${path} names a Compose file: give the ${APP_COMPOSE} that \`dstack init\` makes from it`,
    );
  if (!existsSync(path))
    throw new CommandError(
      'USAGE',
      `${resolve(path)} does not exist: \`dstack init\` makes ${APP_COMPOSE} beside your Compose file`,
    );
  return parseAppCompose(readWholeFileSync(path, MAX_COMPOSE_BYTES));
}

/** The `salt` of an `app-compose.json` whose id `--new-id` has chosen. */
export const saltWith = (appId: string): string => `app-id:${plainHex(appId)}`;
export const idInSalt = (salt: unknown): string | undefined => /^app-id:([0-9a-f]{40})$/.exec(String(salt))?.[1];

/** Empty if the folder has none. */
export function readExpectIn(folder: string): ExpectFile {
  const path = join(folder, EXPECT);
  return existsSync(path) ? parseExpectFile(readWholeFileSync(path, 1024 * 1024), path) : {};
}

/**
 * The id that `expect.json` beside a compose file gives it; without that file, the id of a first version.
 * @throws CommandError if `expect.json` may be of another application, or was there once
 */
export function appIdOf(path: string, { hash, text }: AppCompose, warn: (line: string) => void): string {
  const { appId, composeHashes = [] } = readExpectIn(dirname(path));
  checkSalt(path, text, appId === undefined ? firstAppId(hex(hash)) : plainHex(appId));
  if (appId === undefined) {
    const missing = `no ${EXPECT} beside ${path} gives the application id`;
    if (existsSync(join(dirname(path), LOCK)))
      throw new CommandError('USAGE', `${missing}: restore it, or give --app-id`);
    warn(`${missing}, so this is taken for a first version; after an upgrade, give --app-id`);
    return firstAppId(hex(hash));
  }
  if (composeHashes.map(plainHex).includes(hex(hash))) return plainHex(appId);
  throw new CommandError(
    'USAGE',
    `${EXPECT} beside ${path} does not list its hash ${hex(hash)}: add it, or give --app-id`,
  );
}

/** A restored or missing `expect.json` must not undo `--new-id`. */
function checkSalt(path: string, text: string, appId: string): void {
  const chosen = idInSalt(Object(tryRead(() => readJson(text, () => undefined))).salt);
  if (chosen === undefined || chosen === appId) return;
  throw new CommandError(
    'REFUSED',
    `${path} was made for application ${chosen}, but no ${EXPECT} beside it has that id: ask its owner for the present ${EXPECT}, or give --app-id ${chosen}`,
  );
}
