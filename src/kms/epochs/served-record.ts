// The record of served epochs as JSON: in its file, in a handover and in a backup (spec/epochs.md section 19).
import { z } from 'zod';
import { readJson } from '../../lib/encoding/json.js';
import { FormatError } from '../../lib/errors/format-error.js';
import { hashesUpTo, type HeldHashes, type ServedRecord } from './served-epochs.js';

/** With the roots they fit into the 1 MiB of a backup. */
const MAX_SENT_APPS = 10_000;
/** In a backup, a root takes the room of this many applications. */
const APPS_PER_ROOT = 16;

const epoch = z.int().min(0).max(0xffff_ffff);
const byApp = z.record(z.string().regex(/^[0-9a-f]{40}$/), epoch).transform((all) => new Map(Object.entries(all)));

export const servedRecordSchema = z
  .object({
    rootEpoch: epoch,
    oldestRootEpoch: epoch.optional(),
    rootHashes: z.array(z.string().regex(/^[0-9a-f]{64}$/)).min(1),
    appEpochs: byApp,
    leakedAppEpochs: byApp.optional(),
    isPartial: z.boolean().optional(),
  })
  .refine(
    ({ rootEpoch, oldestRootEpoch = 0, rootHashes }) => oldestRootEpoch <= rootEpoch && rootEpoch < rootHashes.length,
  );

export interface SentRecord extends ServedRecord {
  /** True when some of what the sender knew is missing. Its `rootEpoch` and `oldestRootEpoch` never are. */
  readonly isPartial?: boolean | undefined;
}

export function servedRecordJson({
  rootEpoch,
  oldestRootEpoch,
  rootHashes,
  appEpochs,
  leakedAppEpochs = new Map(),
}: ServedRecord): object {
  return {
    rootEpoch,
    ...(oldestRootEpoch !== rootEpoch && { oldestRootEpoch }),
    rootHashes,
    appEpochs: Object.fromEntries(appEpochs),
    ...(leakedAppEpochs.size > 0 && { leakedAppEpochs: Object.fromEntries(leakedAppEpochs) }),
  };
}

/** The record of a KMS of which only the root epoch is known. */
export function servedUpTo(roots: HeldHashes, rootEpoch: number): ServedRecord {
  return { rootEpoch, rootHashes: hashesUpTo(roots, rootEpoch), appEpochs: new Map() };
}

/** A record that is too large is cut and says so, because a refusal would lock the roots in. */
export function writeSentRecord(record: ServedRecord, roots: HeldHashes): string {
  const rootHashes = record.rootHashes.length === 0 ? hashesUpTo(roots, 0) : record.rootHashes;
  const room = Math.max(0, MAX_SENT_APPS - APPS_PER_ROOT * (rootHashes.length - 1));
  const leakedAppEpochs = new Map([...(record.leakedAppEpochs ?? [])].slice(0, room / 2));
  const appEpochs = new Map([...record.appEpochs].slice(0, room - leakedAppEpochs.size));
  const isPartial = appEpochs.size < record.appEpochs.size;
  return JSON.stringify({
    ...servedRecordJson({ ...record, rootHashes, appEpochs, leakedAppEpochs }),
    ...(isPartial && { isPartial }),
  });
}

/** @param roots those that came with it. @throws FormatError */
export function readSentRecord(text: string, roots: HeldHashes): SentRecord {
  const { data } = servedRecordSchema.safeParse(readJson(text));
  if (data === undefined || data.appEpochs.size > MAX_SENT_APPS)
    throw new FormatError('has a damaged record of served epochs');
  if (data.rootHashes.some((hash, at) => at <= data.rootEpoch && hash !== roots.hashAt(at)))
    throw new FormatError('has a record of served epochs that is of other roots');
  return data;
}

/** The later of each epoch. Where the two name different roots, `own` stands, and refuses the other's. */
export function mergedRecords(own: ServedRecord, other: ServedRecord): ServedRecord {
  const rival = own.rootHashes.findIndex((hash, at) => hash !== (other.rootHashes[at] ?? hash));
  if (rival === 0) return own;
  const apps = {
    appEpochs: later(own.appEpochs, other.appEpochs),
    leakedAppEpochs: later(own.leakedAppEpochs, other.leakedAppEpochs),
  };
  if (rival > 0) return { ...own, ...apps };
  return {
    rootEpoch: Math.max(own.rootEpoch, other.rootEpoch),
    oldestRootEpoch: Math.max(own.oldestRootEpoch ?? own.rootEpoch, other.oldestRootEpoch ?? other.rootEpoch),
    rootHashes: other.rootHashes.length > own.rootHashes.length ? other.rootHashes : own.rootHashes,
    ...apps,
  };
}

function later(own?: ReadonlyMap<string, number>, other?: ReadonlyMap<string, number>): ReadonlyMap<string, number> {
  const merged = new Map(own);
  for (const [appId, theirs] of other ?? []) merged.set(appId, Math.max(theirs, merged.get(appId) ?? 0));
  return merged;
}
