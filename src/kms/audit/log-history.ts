// Answers the questions of a rotation from the summaries of the logs of all root epochs. No function here rejects.
import { type EarlierVersion, versionName } from '../epochs/app-leak.ts';
import { historyOf, type KeyHistory, NO_HISTORY } from '../rotation/key-history.ts';
import { logDirectories, logDirectory } from './epoch-logs.ts';
import { type Fact, LogFacts } from './log-facts.ts';
import { summarize, type SummaryOptions } from './summary.ts';

/** By folder, a reading that has yet to begin. The marks of one policy share it. */
const readings = new Map<string, ReturnType<typeof newestFirst>>();

/** If the signal ends the reading there is no history, since the oldest records alone would mislead. */
export async function keyHistory(base: string, options?: SummaryOptions): Promise<KeyHistory> {
  let [joined, isWhole]: [LogFacts | null, boolean] = [null, true];
  for (const directory of await logDirectories(base).catch(() => [])) {
    const summary = await summarize(directory, options).catch(() => null);
    if (summary === null) return NO_HISTORY;
    // After a rollback, the log of an earlier root has the later records.
    const callers = [...(joined?.of('caller') ?? []), ...summary.facts.of('caller')];
    joined = new LogFacts();
    for (const caller of callers.toSorted((a, b) => a.time - b.time)) joined.add(caller);
    isWhole = joined.trim() && summary.isWhole && isWhole;
  }
  const callers = joined?.of('caller').map((caller) => ({ ...caller, time: BigInt(caller.time) }));
  return callers === undefined ? NO_HISTORY : historyOf(isWhole ? 'whole' : 'part', callers);
}

export async function appsHeldTo(base: string, rootEpoch: number, currentEpoch: number): Promise<string[]> {
  const newest = new Map<string, number>();
  for (let epoch = rootEpoch + 1; epoch <= currentEpoch; epoch++)
    for (const { isGateway, appId, rootEpoch: given } of (await factsIn(logDirectory(base, epoch))).of('caller'))
      if (!isGateway) newest.set(appId, Math.max(newest.get(appId) ?? 0, given));
  return [...newest].flatMap(([appId, epoch]) => (epoch === rootEpoch ? [appId] : []));
}

/**
 * The versions of an application that were first served without the mark of a leak, the last used first. A policy knows
 * neither the versions that it has revoked nor the epochs from which it went back. An unreadable file is left out.
 * @param marked the last leaked epoch by the policy
 */
export async function versionsBeforeMark(base: string, appId: string, marked: number): Promise<EarlierVersion[]> {
  const reading = readings.get(base) ?? Promise.resolve(base).then(newestFirst);
  readings.set(base, reading);
  return servedBeforeMark(await reading, appId, marked);
}

async function newestFirst(base: string): Promise<ByApp[]> {
  readings.delete(base);
  const directories = await logDirectories(base).catch(() => []);
  return Promise.all(directories.toReversed().map((directory) => factsIn(directory).then(byApp)));
}

export const byApp = ({ all }: LogFacts): ByApp => Map.groupBy(all, (fact) => ('appId' in fact ? fact.appId : ''));

type ByApp = ReadonlyMap<string | undefined, readonly Fact[]>;
type ServedVersion = EarlierVersion & { readonly composeHash: string };

/** The rule of `versionsBeforeMark`. @param logs of one KMS, the newest first */
export function servedBeforeMark(logs: readonly ByApp[], appId: string, marked: number): ServedVersion[] {
  const versions = new Map<string, ServedVersion & { readonly isBefore: boolean }>();
  // A mark from before a rollback may have been another one with the same number.
  const undoes = (to: number | undefined): boolean => to !== undefined && to <= marked;
  let isUndone = false;
  for (const facts of logs.map((log) => log.get(appId) ?? [])) {
    const own = facts.filter((fact) => fact.kind === 'version').filter(({ isKms }) => !isKms);
    for (const { composeHash, first, highestAppEpoch, rolledBackTo } of own.toReversed()) {
      const name = versionName(composeHash);
      const lastEpoch = Math.max(highestAppEpoch, versions.get(composeHash)?.lastEpoch ?? 0);
      const isBefore = isUndone || undoes(rolledBackTo) || first.leakedAppEpoch < marked;
      versions.set(composeHash, { name, composeHash, firstEpoch: first.appEpoch, lastEpoch, isBefore });
    }
    isUndone ||= facts.some((fact) => fact.kind === 'rollback' && undoes(fact.to));
  }
  return [...versions.values()].filter(({ isBefore }) => isBefore);
}

async function factsIn(directory: string): Promise<LogFacts> {
  return (await summarize(directory).catch(() => null))?.facts ?? new LogFacts();
}
