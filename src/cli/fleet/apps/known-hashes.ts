// Finds the versions that the start of a hash can mean.
import type { App } from '../folder/apps.ts';
import { type PolicyView, versionsOf } from '../policy/policy.ts';

/** The hashes with this start among the versions of the policy and of the folder, since a colleague may have allowed one. */
export function hashesStarting(start: string, app: App, view: PolicyView | null): string[] {
  const { listed, queued, removed } = versionsOf(view, app.id);
  const own = [...app.versions, ...app.otherRevocations].map(({ composeHash }) => composeHash);
  return [...new Set([...listed, ...queued, ...removed, ...own])].filter((hash) => hash.startsWith(start));
}
