// What the revisions of a database say about the past. Unlike a saved audit log, it is the same for every operator.
import { isDatabaseUrl } from '../../policy-service/database/database-url.ts';
import type { StoredRevision } from '../../policy-service/database/policy-table.ts';
import { isJsonObject } from '../../lib/encoding/json-fields.ts';
import { readJson } from '../../lib/encoding/json.ts';
import { tryRead } from '../../lib/errors/format-error.ts';

/** The epochs under which a version was allowed. */
export interface PastVersion {
  /** It leaves out the revisions of `repairedAt`, and is Infinity if no other one has allowed the version. */
  readonly lowestAppEpoch: number;
  /**
   * The time in milliseconds of a repair which has declared an app epoch leaked that the version had, and has not blocked the version; 0 for none.
   * The version may be from the time between the restore and that repair, when the replicas refused the policy. The history does
   * not show where that time began, so only the audit logs can tell whether the version got leaked keys.
   */
  readonly repairedAt: number;
  readonly highestAppEpoch: number;
  /** The lowest epoch that was the current root meanwhile. */
  readonly lowestRootEpoch: number;
}

interface RevisionKind {
  readonly time: Date;
  /** True if it gives up lost revisions, or if the next one does, as after an import by hand. */
  readonly isRepair: boolean;
}

export interface PastApp {
  /** By compose hash. A version does not count while a leak record blocks it. */
  readonly versions: Map<string, PastVersion>;
  /** The compose hashes that a leak record has blocked. */
  readonly blocked: Set<string>;
  /** For each last leaked app epoch, the oldest revision so far that records it. The oldest of all stands last. */
  readonly leakRecords: Map<number, RevisionKind>;
  highestAppEpoch: number;
  /** The newest root epoch that was registered while the application had a stay; -1 for none. */
  stayedWithRoot: number;
}

export interface PolicyPast {
  /** By application id, also those that have left the policy. */
  readonly apps: Map<string, PastApp>;
  /** Every entry that `leakedComposeHashes` has had. */
  readonly leakedVersions: Set<string>;
  /** False if a KMS may have served a policy that the database lacks: before the first import, or in a lost revision. */
  isWhole: boolean;
}

// These read what they can of a malformed entry too, since a version too many is safer than one too few.
const tableIn = (json: unknown): Readonly<Record<string, unknown>> => (isJsonObject(json) ? json : {});
const listIn = (json: unknown): readonly unknown[] => (Array.isArray(json) ? json : []);
const epochIn = (json: unknown): number => (typeof json === 'number' && json === json >>> 0 ? json : 0);
const plainHex = (text: string): string => text.toLowerCase().replace(/^0x/, '');
const hashesIn = (json: unknown): string[] =>
  listIn(json).flatMap((item) => (typeof item === 'string' && /^(0x)?[0-9a-f]{64}$/i.test(item) ? plainHex(item) : []));

/**
 * Reads every revision, and keeps only the facts in memory. Returns null unless the policy is in a database.
 * @param place the policy's file, or the URL of its database
 * @throws CommandError
 */
export async function readPast(place: string | null): Promise<PolicyPast | null> {
  if (place === null || !isDatabaseUrl(place)) return null;
  const { withTable } = await import('./stored.ts');
  return withTable(place, async (table) => {
    const past: PolicyPast = { apps: new Map(), leakedVersions: new Set(), isWhole: true };
    let oldest: StoredRevision | null = null;
    for await (const row of table.history()) {
      const policy = tryRead(() => readJson(row.document));
      const isFirst = row.parent === 0;
      // The first revision of a new fleet allows no KMS yet. Any other one continues a file.
      const followsGap = isFirst ? listIn(tableIn(tableIn(policy)['kms'])['mrAggregated']).length > 0 : row.givesUp > 0;
      const isParent = oldest === null || oldest.parent === row.number;
      if (followsGap || !isParent || policy instanceof Error) past.isWhole = false;
      const isRepair = row.givesUp > 0 || (oldest?.givesUp ?? 0) > 0;
      addRevision(past, tableIn(policy), { time: row.time, isRepair });
      oldest = row;
    }
    if (oldest?.parent !== 0) past.isWhole = false;
    return past;
  });
}

/** The revisions must come newest first. */
function addRevision(past: PolicyPast, policy: Readonly<Record<string, unknown>>, revision: RevisionKind): void {
  const rootEpoch = epochIn(policy['currentRootEpoch']);
  const newestRoot = listIn(policy['rootEpochs']).length - 1;
  for (const hash of hashesIn(policy['leakedComposeHashes'])) past.leakedVersions.add(hash);
  for (const [name, json] of Object.entries(tableIn(policy['apps']))) {
    const [appId, entry] = [plainHex(name), tableIn(json)];
    const app = pastOfApp(past, appId);
    past.apps.set(appId, app);
    const appEpoch = epochIn(entry['currentAppEpoch']);
    app.highestAppEpoch = Math.max(app.highestAppEpoch, appEpoch);
    if (entry['rootEpoch'] !== undefined) app.stayedWithRoot = Math.max(app.stayedWithRoot, newestRoot);
    const blocked = new Set(hashesIn(tableIn(entry['leak'])['composeHashes']));
    for (const hash of blocked) app.blocked.add(hash);
    if (entry['leak'] !== undefined) {
      const lastLeaked = epochIn(tableIn(entry['leak'])['appEpoch']);
      app.leakRecords.delete(lastLeaked);
      app.leakRecords.set(lastLeaked, revision);
    }
    const [, marking] = [...app.leakRecords].findLast(([lastLeaked]) => lastLeaked >= appEpoch) ?? [];
    for (const hash of hashesIn(entry['composeHashes']).filter((one) => !blocked.has(one))) {
      const known = app.versions.get(hash);
      const repair = marking?.isRepair === true && !app.blocked.has(hash) ? marking.time.getTime() : 0;
      app.versions.set(hash, {
        lowestAppEpoch: Math.min(repair > 0 ? Infinity : appEpoch, known?.lowestAppEpoch ?? Infinity),
        repairedAt: Math.max(repair, known?.repairedAt ?? 0),
        highestAppEpoch: Math.max(appEpoch, known?.highestAppEpoch ?? 0),
        lowestRootEpoch: Math.min(rootEpoch, known?.lowestRootEpoch ?? Infinity),
      });
    }
  }
}

/** The past of one application; an empty one if there is no database, or if it never had that application. */
export function pastOfApp(past: PolicyPast | null, appId: string): PastApp {
  return (
    past?.apps.get(appId) ?? {
      versions: new Map(),
      blocked: new Set(),
      leakRecords: new Map(),
      highestAppEpoch: 0,
      stayedWithRoot: -1,
    }
  );
}

/** Every version that the application has had, which a new leak record must block. */
export const versionsEverOf = ({ versions, blocked }: PastApp): string[] => [
  ...new Set([...versions.keys(), ...blocked]),
];

/** True if a version could get the keys of this app epoch, or of a later one. */
export const hasAllowedUnder = ({ versions }: PastApp, appEpoch: number): boolean =>
  [...versions.values()].some(({ highestAppEpoch }) => highestAppEpoch >= appEpoch);

/** The versions of all applications that were allowed while a root before this one was current. */
export function versionsBeforeRoot(past: PolicyPast | null, rootEpoch: number): string[] {
  const all = [...(past?.apps.values() ?? [])].flatMap(({ versions }) => [...versions]);
  return [...new Set(all.filter(([, { lowestRootEpoch }]) => lowestRootEpoch < rootEpoch).map(([hash]) => hash))];
}
