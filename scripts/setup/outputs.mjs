// @ts-check
// Looks after the files that the compiler wrote. It neither removes them nor notices when they change.
import { createHash } from 'node:crypto';
import { existsSync, readdirSync, rmdirSync, rmSync, statSync } from 'node:fs';
import { join } from 'node:path';

const COMPILED_ENDING = /\.(js|js\.map|d\.ts)$/;

/** @param {string} folder */
const entriesOf = (folder) => (existsSync(folder) ? readdirSync(folder, { withFileTypes: true }) : []);

/**
 * Removes what was compiled from sources that are gone.
 * @param {string} outputs a folder
 * @param {string} sources the folder that it mirrors
 */
export function removeOrphans(outputs, sources) {
  const sourceNames = new Set(entriesOf(sources).map(({ name }) => name));
  for (const entry of entriesOf(outputs)) {
    const path = join(outputs, entry.name);
    if (entry.isDirectory()) {
      removeOrphans(path, join(sources, entry.name));
      if (readdirSync(path).length === 0) rmdirSync(path);
    } else if (COMPILED_ENDING.test(entry.name) && !sourceNames.has(entry.name.replace(COMPILED_ENDING, '.ts'))) {
      rmSync(path);
    }
  }
}

/**
 * @param {string} folder
 * @returns {string[]}
 */
export function compiledFiles(folder) {
  return entriesOf(folder).flatMap((entry) => {
    const path = join(folder, entry.name);
    if (entry.isDirectory()) return compiledFiles(path);
    return COMPILED_ENDING.test(entry.name) ? [path] : [];
  });
}

/**
 * A text that changes when one of these files is written or replaced, or when the list changes.
 * @param {readonly string[]} files
 */
export function fingerprint(files) {
  const hash = createHash('sha256');
  for (const file of files) {
    const status = statSync(file, { throwIfNoEntry: false });
    hash.update(`${file} ${status?.size} ${status?.ctimeMs}\n`);
  }
  return hash.digest('hex');
}
