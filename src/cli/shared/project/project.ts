import { existsSync } from 'node:fs';
import { join, resolve } from 'node:path';
import { type ExpectFile, parseExpectFile } from '../../../attestation/verdict/expect-file.ts';
import { MAX_EXPECT_BYTES } from '../../../lib/encoding/file-sizes.ts';
import { hex, readHex } from '../../../lib/encoding/hex.ts';
import { CommandError } from '../../../lib/errors/command-error.ts';
import { readWholeFileSync } from '../../../lib/files/read-file.ts';
import { type AppCompose, MAX_COMPOSE_BYTES, parseAppCompose } from '../../../guest-agent/app-compose.ts';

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
  return parseAppCompose(readWholeFileSync(path, MAX_COMPOSE_BYTES), undefined, path);
}

/** The `salt` of an `app-compose.json` whose id `--new-id` has chosen. */
export const saltWith = (appId: string): string => `app-id:${plainHex(appId)}`;
export const idInSalt = (salt: unknown): string | undefined => /^app-id:([0-9a-f]{40})$/.exec(String(salt))?.[1];

/** Empty if the folder has none. */
export function readExpectIn(folder: string): ExpectFile {
  const path = join(folder, EXPECT);
  return existsSync(path) ? parseExpectFile(readWholeFileSync(path, MAX_EXPECT_BYTES), path) : {};
}
