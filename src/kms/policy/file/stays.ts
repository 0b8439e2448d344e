import { perObject } from '../../../lib/async/per-object.ts';
import { isJsonObject } from '../../../lib/encoding/json-fields.ts';
import type { CurrentRoot } from '../../authorization/app-authorizer.ts';

type Apps = ReadonlyMap<string, { readonly rootEpoch?: number | undefined } | string>;

const withUnreadableStay = new WeakSet<Apps>();

/** A mistake in an entry must not end its stay, because a KMS does not go back to an earlier root by itself. */
export function noteUnreadableStay(apps: Apps, malformed: unknown): void {
  if (isJsonObject(malformed) && Object.keys(malformed).some((key) => /root.?epoch/i.test(key)))
    withUnreadableStay.add(apps);
}

/** The earliest root that an application stays on, or may stay on where the file cannot be read. */
export function oldestStay(apps: Apps | null): Pick<CurrentRoot, 'oldestRootEpoch' | 'isStayUnreadable'> {
  return apps === null || withUnreadableStay.has(apps)
    ? { oldestRootEpoch: 0, isStayUnreadable: true }
    : oldestOf(apps);
}

const oldestOf = perObject((apps: Apps) => {
  let oldest = Infinity;
  for (const entry of apps.values())
    if (typeof entry !== 'string') oldest = Math.min(oldest, entry.rootEpoch ?? oldest);
  return oldest === Infinity ? {} : { oldestRootEpoch: oldest };
});
