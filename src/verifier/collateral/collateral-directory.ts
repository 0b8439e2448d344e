import { mkdir, readdir, stat, unlink } from 'node:fs/promises';
import { join } from 'node:path';
import { collateralRequestFromKey, type QuoteCollateral } from '../../attestation/collateral.js';
import { parseCollateralJson } from '../../attestation/dcap/collateral-format.js';
import { collateralJson } from '../../attestation/dcap/collateral-format.js';
import { isAbsent, readFileBounded } from '../../lib/files/bounded-file.js';
import { DurableFiles, isTemporary, type StepObserver } from '../../lib/files/durable-files.js';

/** Files kept; the oldest are removed first. */
const MAX_FILES = 64;
const MAX_FILE_BYTES = 8 * 1024 * 1024;
/** Names examined, so that a directory configured by mistake costs little. */
const MAX_NAMES = 1024;
const SUFFIX = '.json';
/** Milliseconds after which a temporary file counts as left by a crashed process. */
const ABANDONED_MS = 600_000;

/** Collateral on disk, one QuoteCollateralV3 JSON file per `collateralKey`. Whoever reads it must verify it. */
export interface CollateralDirectory {
  /** Keys of the files, at most 64. Removes temporary files left by crashed processes. */
  keys(): Promise<readonly string[]>;
  /**
   * null when there is no such file.
   * @throws CollateralError COLLATERAL_ANSWER_INVALID for one that is no collateral
   */
  read(key: string): Promise<QuoteCollateral | null>;
  /** Replaces the file atomically; it is on disk when this resolves. */
  write(key: string, collateral: QuoteCollateral): Promise<void>;
  remove(key: string): Promise<void>;
}

/** @param observe called before and after every step of a write */
export function createCollateralDirectory(directory: string, observe?: StepObserver): CollateralDirectory {
  const files = new DurableFiles(observe);
  return {
    async keys() {
      const names = await namesIn(directory);
      await removeAbandoned(directory, names);
      return names.flatMap(keyOf).slice(0, MAX_FILES);
    },
    read: (key) => readCollateral(join(directory, key + SUFFIX)),
    async write(key, collateral) {
      await mkdir(directory, { recursive: true, mode: 0o700 });
      await files.replace(join(directory, key + SUFFIX), `${collateralJson(collateral)}\n`, 0o644);
      await dropOldest(directory);
    },
    remove: (key) => unlink(join(directory, key + SUFFIX)).catch(ignoreAbsent),
  };
}

async function namesIn(directory: string): Promise<readonly string[]> {
  return (
    await readdir(directory).catch((error: unknown) => (isAbsent(error) ? [] : Promise.reject(error as Error)))
  ).slice(0, MAX_NAMES);
}

/** The key in a file's name; empty for a file of another kind. */
function keyOf(name: string): readonly string[] {
  const key = name.endsWith(SUFFIX) ? name.slice(0, -SUFFIX.length) : '';
  return collateralRequestFromKey(key) === null ? [] : [key];
}

async function removeAbandoned(directory: string, names: readonly string[]): Promise<void> {
  for (const name of names.filter(isTemporary)) {
    const path = join(directory, name);
    const changedMs = await stat(path).then(
      (found) => found.mtimeMs,
      () => Number.MAX_SAFE_INTEGER,
    );
    if (Date.now() - changedMs > ABANDONED_MS) await unlink(path).catch(ignoreAbsent);
  }
}

async function dropOldest(directory: string): Promise<void> {
  const names = (await namesIn(directory)).filter((name) => keyOf(name).length > 0);
  if (names.length <= MAX_FILES) return;
  const dated = await Promise.all(
    names.map(async (name) => ({
      name,
      mtimeMs: await stat(join(directory, name)).then(
        (found) => found.mtimeMs,
        () => 0,
      ),
    })),
  );
  for (const { name } of dated.toSorted((a, b) => b.mtimeMs - a.mtimeMs).slice(MAX_FILES))
    await unlink(join(directory, name)).catch(ignoreAbsent);
}

async function readCollateral(path: string): Promise<QuoteCollateral | null> {
  const file = await readFileBounded(path, MAX_FILE_BYTES);
  return file === null ? null : parseCollateralJson(file.toString('utf8'));
}

function ignoreAbsent(error: unknown): void {
  if (!isAbsent(error)) throw error;
}
