import type { EpochSource, LeakMark } from '../app-authorizer.js';
import { type KeyHistory, type VersionHistory } from './key-history.js';

/**
 * Where the mark of a leaked application misses something that the audit log shows, a sentence each. A policy file knows
 * neither the versions that it allowed earlier nor the epochs from which it went back.
 */
export async function leakGaps(source: EpochSource, history: () => Promise<KeyHistory>): Promise<string[]> {
  const marks = source.kind === 'listed' ? source.leakMarks() : [];
  if (marks.length === 0) return [];
  const { versions } = await history();
  return marks.flatMap((mark) => {
    const { appId } = mark;
    const gap = gapIn(mark, versions.get(appId) ?? new Map());
    return gap === null
      ? []
      : `the leak of ${appId} is not closed: ${gap}. Run \`dstack policy leaked --app-id ${appId} --policy <file>\` again for every copy of the policy, and repeat this check`;
  });
}

function gapIn({ appEpoch, barred, allowed }: LeakMark, versions: ReadonlyMap<string, VersionHistory>): string | null {
  for (const [hash, { firstEpoch, lastEpoch }] of versions) {
    if (firstEpoch > appEpoch && !barred.includes(hash)) continue;
    if (lastEpoch > appEpoch) return `version ${hash} is from before it, and was served under app epoch ${lastEpoch}`;
    if (allowed.includes(hash) && !barred.includes(hash))
      return `version ${hash} is from before it, and is allowed again`;
  }
  return null;
}
