import { setImmediate as nextTurn } from 'node:timers/promises';
import { type EarlierVersion, NO_LEAK, versionName } from '../epochs/app-leak.js';
import { RELEASING_METHODS } from '../release-log.js';
import { logDirectory, loggedEpochs } from './epoch-logs.js';
import { readLogFile } from './read-log.js';
import { type LogRecord, parseRecord } from './segment.js';
import { segmentNames } from './segment-files.js';

const RECORDS_PER_TURN = 500;
const APP_METHODS = new Set<unknown>(
  Object.entries(RELEASING_METHODS).flatMap(([method, operation]) => (operation.startsWith('app_') ? method : [])),
);

/**
 * The versions of an application that were first served without the mark of a leak. A policy knows neither the versions
 * that it has revoked nor the epochs from which it went back. Never rejects: an unreadable file is left out.
 * @param marked the last leaked epoch by the policy
 */
export async function versionsBeforeMark(base: string, appId: string, marked: number): Promise<EarlierVersion[]> {
  const versions = new Map<string, EarlierVersion & { readonly isBefore: boolean }>();
  // A mark from before a rollback may have been another one with the same number.
  let isUndone = false;
  for await (const record of newestFirst(base, appId)) {
    const { event, to, release, composeHash, appEpoch = 0, leakedAppEpoch = NO_LEAK } = record;
    if (record['appId'] !== appId) continue;
    isUndone ||= event === 'rollback' && Number(to) <= marked;
    if (!APP_METHODS.has(release) || !/^[0-9a-f]{64}$/.test(String(composeHash))) continue;
    const [name, firstEpoch] = [versionName(String(composeHash)), Number(appEpoch) >>> 0];
    const lastEpoch = Math.max(firstEpoch, versions.get(name)?.lastEpoch ?? 0);
    versions.set(name, { name, firstEpoch, lastEpoch, isBefore: isUndone || Number(leakedAppEpoch) < marked });
  }
  return [...versions.values()].filter(({ isBefore }) => isBefore);
}

/** The records of all root epochs that contain `text`. */
async function* newestFirst(base: string, text: string): AsyncGenerator<LogRecord> {
  let count = 0;
  for (const epoch of (await loggedEpochs(base).catch(() => [])).toReversed()) {
    const directory = logDirectory(base, epoch);
    for (const name of (await segmentNames(directory).catch(() => [])).toReversed()) {
      let rest = await readLogFile(directory, name).catch(() => Buffer.alloc(0));
      for (let at = rest.lastIndexOf(text); at !== -1; at = rest.lastIndexOf(text)) {
        const start = rest.lastIndexOf('\n', at) + 1;
        const record = parseRecord(rest.toString('utf8', start, rest.indexOf('\n', at)));
        rest = rest.subarray(0, start);
        if (record !== null) yield record;
        if (++count % RECORDS_PER_TURN === 0) await nextTurn();
      }
    }
  }
}
