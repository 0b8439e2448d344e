// The id for which `dstack policy allow` and `dstack env seal` take an `app-compose.json`, unless an option names one.
import { existsSync } from 'node:fs';
import { dirname, join } from 'node:path';
import type { AppCompose } from '../../../guest-agent/app-compose.ts';
import { hex } from '../../../lib/encoding/hex.ts';
import { readJson } from '../../../lib/encoding/json.ts';
import { CommandError } from '../../../lib/errors/command-error.ts';
import { tryRead } from '../../../lib/errors/format-error.ts';
import { EXPECT, firstAppId, idInSalt, LOCK, plainHex, readExpectIn } from './project.ts';
import { holdsDevelopmentFiles, separatedFolder } from './surroundings.ts';

/**
 * The id that `expect.json` beside a compose file gives it; without that file, the id of a first version.
 * @param note told of a guess at a first version
 * @throws CommandError if `expect.json` may be of another application, or was there once
 */
export function appIdOf(path: string, { hash, text }: AppCompose, note: (line: string) => void): string {
  const folder = dirname(path);
  const expected = readExpectIn(folder);
  const appId = expected.appId === undefined ? firstAppId(hex(hash)) : plainHex(expected.appId);
  // Development files repeat the salt of the production files beside their Compose file, under an id of their own.
  if (!holdsDevelopmentFiles(folder)) checkChoice(path, text, appId);

  if (expected.appId === undefined) {
    const missing = `no ${EXPECT} beside ${path} gives the application id`;
    if (existsSync(join(folder, LOCK))) throw new CommandError('USAGE', `${missing}: restore it, or give --app-id`);
    note(`${missing}, so this is taken for a first version; after an upgrade, give --app-id`);
    return appId;
  }
  if (expected.composeHashes?.map(plainHex).includes(hex(hash))) return appId;
  throw new CommandError(
    'USAGE',
    `${EXPECT} beside ${path} does not list its hash ${hex(hash)}: add it, or give --app-id`,
  );
}

/** Neither a restored `expect.json` nor an output folder that came with a copy may undo `--new-id`. */
function checkChoice(path: string, text: string, appId: string): void {
  const chosen = idInSalt(Object(tryRead(() => readJson(text, () => undefined))).salt);
  if (chosen === appId) return;
  if (chosen !== undefined)
    throw new CommandError(
      'REFUSED',
      `${path} was made for application ${chosen}, but no ${EXPECT} beside it has that id: ask its owner for the present ${EXPECT}, or give --app-id ${chosen}`,
    );
  const separated = separatedFolder(path, text);
  if (separated !== undefined)
    throw new CommandError(
      'REFUSED',
      `${join(separated, EXPECT)} got a new id, but ${path} still has ${appId}, which may be that of the project's original: run \`dstack init\` for that folder, and choose`,
    );
}
