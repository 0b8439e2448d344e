// The folder that dstack-node 0.7.0 has stored from its cloud guide. Its kms-1 serves, and its kms-2 was never deployed.
import { execFileSync } from 'node:child_process';
import { createHash } from 'node:crypto';
import { globSync, mkdirSync, readFileSync, rmSync, statSync, writeFileSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { temporaryFolder } from '../images/small-image.js';

const ARCHIVE = join(import.meta.dirname, '../../vectors/releases/0.7.0/stored.tar.gz');

/** A file of the recording, by its path in the archive. */
export const storedText = (path: string): string =>
  execFileSync('tar', ['-xOzf', ARCHIVE, `./${path}`], { encoding: 'utf8' });

/** A copy that is deleted after the test. */
export class StoredFolder {
  readonly directory: string;
  readonly fleetFile: string;

  constructor() {
    const parent = temporaryFolder();
    execFileSync('tar', ['-xzf', ARCHIVE, '-C', parent, './cloud', './gcp-evidence']);
    this.directory = join(parent, 'cloud');
    this.fleetFile = this.path('fleet.toml');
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
    const files = globSync('**/{*,.*}', { cwd: this.directory }).filter((file) => statSync(this.path(file)).isFile());
    const hashOf = (file: string): string =>
      createHash('sha256')
        .update(readFileSync(this.path(file)))
        .digest('hex');
    return Object.fromEntries(files.map((file) => [file, hashOf(file)]));
  }

  /** As after a checkout on Windows, and an editor that adds a byte order mark. */
  saveAllForWindows(): void {
    for (const file of Object.keys(this.hashes()))
      this.write(file, `\uFEFF${this.read(file).replaceAll('\n', '\r\n')}`);
  }
}
