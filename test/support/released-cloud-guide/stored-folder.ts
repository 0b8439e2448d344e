// The folder that dstack-node 0.7.0 has stored from its cloud guide. Its kms-1 serves, and its kms-2 was never deployed.
import { execFileSync } from 'node:child_process';
import { createHash } from 'node:crypto';
import { globSync, mkdirSync, mkdtempSync, readFileSync, rmSync, statSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { dirname, join } from 'node:path';
import { temporaryFolder } from '../images/small-image.ts';

const ARCHIVE = join(import.meta.dirname, '../../vectors/releases/0.7.0/stored.tar.gz');

const filesIn = (folder: string): string[] =>
  globSync('**/{*,.*}', { cwd: folder }).filter((file) => statSync(join(folder, file)).isFile());

/** Unpacking takes a second, so it is done once. */
function unpack(): ReadonlyMap<string, string> {
  const folder = mkdtempSync(join(tmpdir(), 'stored-'));
  try {
    execFileSync('tar', ['-xzf', ARCHIVE, '-C', folder, './cloud', './beside-cloud', './gcp-evidence']);
    return new Map(filesIn(folder).map((file) => [file, readFileSync(join(folder, file), 'utf8')]));
  } finally {
    rmSync(folder, { recursive: true });
  }
}

const STORED = unpack();

/** A file of the recording, by its path in the archive. */
export function storedText(path: string): string {
  const text = STORED.get(path);
  if (text === undefined) throw new Error(`the recording has no ${path}`);
  return text;
}

/** A copy that is deleted after the test. */
export class StoredFolder {
  readonly directory: string;
  readonly fleetFile: string;

  constructor() {
    this.directory = join(temporaryFolder(), 'cloud');
    this.fleetFile = this.path('fleet.toml');
    for (const [file, text] of STORED) if (!file.startsWith('beside-cloud/')) this.write(`../${file}`, text);
  }

  path(file: string): string {
    return join(this.directory, file);
  }

  read(file: string): string {
    return readFileSync(this.path(file), 'utf8');
  }

  write(file: string, text: string): void {
    mkdirSync(dirname(this.path(file)), { recursive: true });
    writeFileSync(this.path(file), text);
  }

  edit(file: string, from: string | RegExp, to: string): void {
    const [before, after] = [this.read(file), this.read(file).replace(from, to)];
    if (after === before) throw new Error(`${file} lacks ${String(from)}`);
    this.write(file, after);
  }

  remove(file: string): void {
    rmSync(this.path(file), { recursive: true });
  }

  /** The SHA-256 of every file, by its path. */
  hashes(): Record<string, string> {
    const hashOf = (file: string): string =>
      createHash('sha256')
        .update(readFileSync(this.path(file)))
        .digest('hex');
    return Object.fromEntries(filesIn(this.directory).map((file) => [file, hashOf(file)]));
  }

  /** As after a checkout on Windows, and an editor that adds a byte order mark. */
  saveAllForWindows(): void {
    for (const file of Object.keys(this.hashes()))
      this.write(file, `\uFEFF${this.read(file).replaceAll('\n', '\r\n')}`);
  }
}
