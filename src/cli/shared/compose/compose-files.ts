import { existsSync } from 'node:fs';
import { basename, dirname, join } from 'node:path';
import { decodeText } from '../../../lib/encoding/text.ts';
import { CommandError } from '../../../lib/errors/command-error.ts';
import { readWholeFileSync } from '../../../lib/files/read-file.ts';

// The files that a plain `docker compose up` reads. A machine gets one of them.

/** In the order in which Compose looks for them. */
const USUAL_NAMES = ['compose.yaml', 'compose.yml', 'docker-compose.yml', 'docker-compose.yaml'];
const OVERRIDE_NAMES = ['compose', 'docker-compose'].flatMap((stem) => [
  `${stem}.override.yml`,
  `${stem}.override.yaml`,
]);

export const composeFileIn = (folder: string): string | undefined =>
  USUAL_NAMES.map((name) => join(folder, name)).find((path) => existsSync(path));

export function usualComposeFile(): string {
  const file = composeFileIn('.');
  if (file === undefined) throw new CommandError('USAGE', `this folder has none of ${USUAL_NAMES.join(', ')}`);
  return file;
}

/** @param wasFound true if the user did not name `file` */
export function* filesLeftOut(file: string, wasFound: boolean): Iterable<string> {
  const present = (names: readonly string[]): string[] =>
    names.filter((name) => name !== basename(file) && existsSync(join(dirname(file), name)));
  if (wasFound) {
    for (const name of present(USUAL_NAMES)) yield `took ${file}, as Compose does, and left out ${name}`;
    const chosen = process.env['COMPOSE_FILE'];
    if (chosen && chosen !== file) yield `took ${file}, but Compose would read ${chosen}, which COMPOSE_FILE names`;
  }
  if (USUAL_NAMES.includes(basename(file)))
    for (const name of present(OVERRIDE_NAMES))
      yield `${name} is left out: Compose merges it on your computer, but the machine gets only ${file}`;
  for (const name of composeSettingsIn(join(dirname(file), '.env')))
    yield `.env is left out: its ${name} steers Compose on your computer, but not on the machine`;
}

/** The file may be anything, such as the folder of a Python environment, and is not needed here. */
function composeSettingsIn(path: string): Set<string> {
  try {
    const text = decodeText(readWholeFileSync(path, 1024 * 1024));
    return new Set(text.match(/(?<=^(?:export )?)COMPOSE_(?:FILE|PROFILES|ENV_FILES)(?= ?=)/gm));
  } catch {
    return new Set();
  }
}
