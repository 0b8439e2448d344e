// The files that the cloud guide of dstack-node 0.7 has left in a folder. The commands only read them.
import { existsSync, globSync } from 'node:fs';
import { dirname, join } from 'node:path';
import type { z } from 'zod';
import { readJson } from '../../../lib/encoding/json.ts';
import { CommandError } from '../../../lib/errors/command-error.ts';
import { readNamed } from '../../run-command.ts';
import { keep, readKept } from '../../shared/fleet-folder/disk.ts';
import { type Folder, rootFile } from '../../shared/fleet-folder/paths.ts';
import { appFolder } from './apps.ts';

/** The paths that the commands would write over, or take for their own records. */
const OWN_PATHS = [
  '{machines,retired,roots,apps,secrets,backups,audit}',
  '{apps.json,changes.json,kms-ca.pem}',
  'changes/+([0-9]).{json,sh}',
];

export class GuideFolder {
  readonly #folder: Folder;

  constructor(folder: Folder) {
    this.#folder = folder;
  }

  /** The takeover writes the first root last, so it is due until that exists. */
  get awaitsTakeover(): boolean {
    const isOfGuide = this.has('kms.toml') && (this.has('functions.sh') || this.has('settings.sh'));
    return isOfGuide && !existsSync(rootFile(this.#folder, 0));
  }

  get pathsInTheWay(): string[] {
    return this.find(...OWN_PATHS);
  }

  path(file: string): string {
    return join(this.#folder.directory, file);
  }

  has(file: string): boolean {
    return existsSync(this.path(file));
  }

  find(...patterns: readonly string[]): string[] {
    return globSync(patterns, { cwd: this.#folder.directory }).toSorted(
      new Intl.Collator('en', { numeric: true }).compare,
    );
  }

  /** The folders that have a file of this pattern. */
  foldersWith(pattern: string): string[] {
    return [...new Set(this.find(`*/${pattern}`).map((file) => dirname(file)))];
  }

  /**
   * The text with LF line ends and without a byte order mark, as the guide's tools wrote and hashed it.
   * @throws CommandError USAGE
   */
  text(file: string): string {
    if (!this.has(file)) throw new CommandError('USAGE', `${this.path(file)} is missing. Put a copy back`);
    return readKept(this.path(file)).replaceAll('\r\n', '\n');
  }

  /** @param parse makes a document of the text. @throws CommandError USAGE */
  read<T>(file: string, schema: z.ZodType<T>, parse: (text: string) => unknown = readJson): T {
    const { data } = schema.safeParse(readNamed(this.path(file), () => parse(this.text(file))));
    if (data === undefined) throw new CommandError('USAGE', `${this.path(file)} is damaged. Put a copy back`);
    return data;
  }

  /** Writes a file below apps/<name>. */
  saveForApp(name: string, file: string, text: string, mode?: number): Promise<void> {
    return keep(join(appFolder(this.#folder, name), file), text, mode);
  }
}

export const createFleetFile = (path: string, text: string): Promise<void> => keep(path, text);
