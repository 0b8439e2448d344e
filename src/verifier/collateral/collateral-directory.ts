import { join } from 'node:path';
import { collateralRequestFromKey, type QuoteCollateral, sharedCollateral } from '../../attestation/collateral.ts';
import { collateralJson, parseCollateralJson } from '../../attestation/dcap/collateral-format.ts';
import { readFileBounded } from '../../lib/files/bounded-file.ts';
import type { StepObserver } from '../../lib/files/durable-files.ts';
import { dropOldest, namesIn, removeAbandoned, writeCacheFile } from './cache-files.ts';

/** Files kept; the oldest are removed first. */
const MAX_FILES = 64;
const MAX_FILE_BYTES = 8 * 1024 * 1024;
/** Names examined, so that a directory configured by mistake costs little. */
const MAX_NAMES = 1024;
const SUFFIX = '.json';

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
}

/** @param observe called before and after every step of a write */
export function createCollateralDirectory(directory: string, observe?: StepObserver): CollateralDirectory {
  return {
    async keys() {
      const names = await namesIn(directory, MAX_NAMES);
      await removeAbandoned(directory, names);
      return names.flatMap(keyOf).slice(0, MAX_FILES);
    },
    read: (key) => readCollateral(join(directory, key + SUFFIX)),
    async write(key, collateral) {
      await writeCacheFile(join(directory, key + SUFFIX), `${collateralJson(sharedCollateral(collateral))}\n`, observe);
      const names = (await namesIn(directory, MAX_NAMES)).filter((name) => keyOf(name).length > 0);
      await dropOldest(directory, names, MAX_FILES);
    },
  };
}

/** The key in a file's name; empty for a file of another kind. */
function keyOf(name: string): readonly string[] {
  const key = name.endsWith(SUFFIX) ? name.slice(0, -SUFFIX.length) : '';
  return collateralRequestFromKey(key) === null ? [] : [key];
}

async function readCollateral(path: string): Promise<QuoteCollateral | null> {
  const file = await readFileBounded(path, MAX_FILE_BYTES);
  // A stored set may have the PCK chain of one machine.
  return file === null ? null : sharedCollateral(parseCollateralJson(file.toString('utf8')));
}
