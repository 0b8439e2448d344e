// The record of served epochs as JSON: in its file, in a handover and in a backup (spec/rotation.md section 2).
import { z } from 'zod';
import { readJson } from '../../lib/encoding/json.ts';
import { FormatError } from '../../lib/errors/format-error.ts';
import { type Revision, revisionSchema } from '../authorization/revision.ts';
import { hashesUpTo, type HeldHashes } from './served-epochs.ts';
import type { AppLeak, PeerLead, ServedRecord } from '../keys/stored-epochs.ts';
import { joinedLeaks } from './app-leak.ts';

/** The room of a sent record is counted in app epochs. This many fit into the 1 MiB of a backup, beside the roots. */
const MAX_SENT_APPS = 10_000;
/** In a backup, a root takes the room of this many applications. */
const APPS_PER_ROOT = 16;
/** Leaks leave at least this much room to the app epochs. */
const KEPT_FOR_APP_EPOCHS = MAX_SENT_APPS / 2;
const BYTES_PER_APP = 45;

const epoch = z.int().min(0).max(0xffff_ffff);
const leak = z.object({ appEpoch: epoch, versions: z.array(z.string().regex(/^[0-9a-f]{16}$/)) });
const source = z.object({ url: z.string(), journal: z.string(), rootEpoch: epoch });
const lead = z.object({ ...source.shape, appId: z.string(), appEpoch: epoch, leak: leak.optional() });
const byApp = <T>(value: z.ZodType<T>): z.ZodType<Map<string, T>> =>
  z.record(z.string().regex(/^[0-9a-f]{40}$/), value).transform((all) => new Map(Object.entries(all)));

export const servedRecordSchema = z
  .object({
    rootEpoch: epoch,
    oldestRootEpoch: epoch.optional(),
    rootHashes: z.array(z.string().regex(/^[0-9a-f]{64}$/)).min(1),
    appEpochs: byApp(epoch),
    leaks: byApp(leak).optional(),
    peers: z.array(lead).optional(),
    policyRevisions: z.record(z.string().regex(/^[0-9a-z]{1,32}$/), revisionSchema).optional(),
    isPartial: z.boolean().optional(),
  })
  .refine(
    ({ rootEpoch, oldestRootEpoch = 0, rootHashes }) => oldestRootEpoch <= rootEpoch && rootEpoch < rootHashes.length,
  );

export interface SentRecord extends ServedRecord {
  /** True when some of what the sender knew is missing. Its `rootEpoch` and `oldestRootEpoch` never are. */
  readonly isPartial?: boolean | undefined;
}

export function servedRecordJson(record: ServedRecord): object {
  const { rootEpoch, oldestRootEpoch, rootHashes, appEpochs, leaks = new Map(), peers = [], policyRevisions } = record;
  return {
    rootEpoch,
    ...(oldestRootEpoch !== rootEpoch && { oldestRootEpoch }),
    rootHashes,
    appEpochs: Object.fromEntries(appEpochs),
    ...(leaks.size > 0 && { leaks: Object.fromEntries(leaks) }),
    ...(peers.length > 0 && { peers }),
    ...(policyRevisions !== undefined && { policyRevisions }),
  };
}

/** Makes the record for a KMS of which nothing is known but the root epoch that it serves. */
export function servedUpTo(roots: HeldHashes, rootEpoch: number): ServedRecord {
  return { rootEpoch, rootHashes: hashesUpTo(roots, rootEpoch), appEpochs: new Map() };
}

/**
 * Writes the record for a handover or a backup. A record that is too large is cut and marked `isPartial`, because a
 * refusal would keep the roots from being copied. The room is counted in entries of `appEpochs`. Leaks get their room
 * first, then app epochs, and last the newest of the records in which peers are ahead of this KMS.
 */
export function writeSentRecord(record: ServedRecord, roots: HeldHashes): string {
  const rootHashes = record.rootHashes.length === 0 ? hashesUpTo(roots, 0) : record.rootHashes;
  let room = Math.max(0, MAX_SENT_APPS - APPS_PER_ROOT * (rootHashes.length - 1));

  const leaks = new Map<string, AppLeak>();
  for (const [appId, appLeak] of record.leaks ?? []) {
    const size = 2 + appLeak.versions.length;
    if (room - size < KEPT_FOR_APP_EPOCHS) continue;
    leaks.set(appId, appLeak);
    room -= size;
  }

  const appEpochs = new Map([...record.appEpochs].slice(0, room));

  const newestLeadsFirst: PeerLead[] = [];
  for (const peerLead of record.peers?.toReversed() ?? []) {
    room -= JSON.stringify(peerLead).length / BYTES_PER_APP;
    if (room >= appEpochs.size) newestLeadsFirst.push(peerLead);
  }

  const isPartial = room < record.appEpochs.size || leaks.size < (record.leaks?.size ?? 0);
  const sent = servedRecordJson({ ...record, rootHashes, appEpochs, leaks, peers: newestLeadsFirst.toReversed() });
  return JSON.stringify({ ...sent, ...(isPartial && { isPartial }) });
}

/** Reads a record from a handover or a backup, and checks it against the `roots` that came with it. @throws FormatError */
export function readSentRecord(text: string, roots: HeldHashes): SentRecord {
  const { data } = servedRecordSchema.safeParse(readJson(text));
  if (data === undefined || data.appEpochs.size > MAX_SENT_APPS)
    throw new FormatError('has a damaged record of served epochs');
  if (data.rootHashes.some((hash, at) => at <= data.rootEpoch && hash !== roots.hashAt(at)))
    throw new FormatError(
      'has a record of served epochs that does not match its root keys: the record is of other roots',
    );
  return data;
}

/**
 * Merges two records by taking the later of each epoch. If they name different roots for an epoch, the roots of `own` are
 * kept. If even their first roots differ, `other` is of another KMS, and is ignored.
 */
export function mergedRecords(own: ServedRecord, other: ServedRecord): ServedRecord {
  const firstConflict = own.rootHashes.findIndex((hash, at) => hash !== (other.rootHashes[at] ?? hash));
  if (firstConflict === 0) return own;
  const apps = {
    appEpochs: mergedMaps(own.appEpochs, other.appEpochs, Math.max),
    leaks: mergedMaps(own.leaks, other.leaks, joinedLeaks),
    peers: other.peers?.concat(own.peers ?? []) ?? own.peers,
    ...((own.policyRevisions ?? other.policyRevisions) && { policyRevisions: higherRevisions(own, other) }),
  };
  if (firstConflict > 0) return { ...own, ...apps };
  return {
    rootEpoch: Math.max(own.rootEpoch, other.rootEpoch),
    oldestRootEpoch: Math.max(own.oldestRootEpoch ?? own.rootEpoch, other.oldestRootEpoch ?? other.rootEpoch),
    rootHashes: other.rootHashes.length > own.rootHashes.length ? other.rootHashes : own.rootHashes,
    ...apps,
  };
}

/** Returns, for each policy, the higher of the revisions that the two records have seen. */
function higherRevisions(own: ServedRecord, other: ServedRecord): Record<string, Revision> {
  const bySource = ({ policyRevisions = {} }: ServedRecord) => new Map(Object.entries(policyRevisions));
  return Object.fromEntries(mergedMaps(bySource(own), bySource(other), (a, b) => (a.number > b.number ? a : b)));
}

/**
 * Returns a map with the entries of both maps. `join` combines the two values of a key that is in both. For a key that
 * only `other` has, it gets that value twice.
 */
function mergedMaps<T>(
  own: ReadonlyMap<string, T> | undefined,
  other: ReadonlyMap<string, T> | undefined,
  join: (a: T, b: T) => T,
): ReadonlyMap<string, T> {
  const merged = new Map(own);
  for (const [key, theirs] of other ?? []) merged.set(key, join(theirs, merged.get(key) ?? theirs));
  return merged;
}
