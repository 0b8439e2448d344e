// Stops a planned edit of the policy after which machines would no longer boot.
import type { PolicyParts } from '../../kms/policy/file/policy-format.ts';
import { CommandError } from '../../lib/errors/command-error.ts';
import type { CommandResult } from '../command-result.ts';
import {
  composeFilesOf,
  KEEP_APP_EPOCH,
  type KeyChange,
  strandedVersions,
  strandingRefusal,
  unknownDisks,
} from '../shared/project/new-keys.ts';
import { firstSafeEpochOf } from './command.ts';
import type { PolicyDocument } from './document.ts';
import type { PolicyOptions } from './options.ts';
import { edit } from './run-edit.ts';

/** Makes an edit unless it strands a machine. @param keep how the applications keep their keys */
export function editKeys(
  options: PolicyOptions,
  change: (policy: PolicyDocument) => string[],
  keep = KEEP_APP_EPOCH,
): Promise<CommandResult> {
  const files = composeFilesOf(options);
  return edit(options, (policy) => {
    const before = policy.review().parts;
    const notes = change(policy);
    const after = policy.review().parts;
    const stranded = [...keyChanges(before, after, options)].flatMap((one) => [
      // A retired application has no version either, so only the one that the command names is asked for one.
      ...(one.appId === options.appId ? unknownDisks(one.appId, versionsOf(after, one.appId), options) : []),
      ...strandedVersions(one, files, options),
    ]);
    if (stranded.length > 0) throw new CommandError('REFUSED', strandingRefusal(stranded, keep).join('\n'));
    return notes;
  });
}

/** Leaving a leaked root is no planned rotation, so it is not among these. */
function* keyChanges(before: PolicyParts, after: PolicyParts, options: PolicyOptions): Iterable<KeyChange> {
  if (before.general === null || after.general === null) return;
  const { rootEpochs, currentRootEpoch: current } = after.general;
  const wasCurrent = before.general.currentRootEpoch;
  for (const [appId, entry] of after.apps ?? []) {
    const earlier = before.apps?.get(appId);
    if (typeof entry !== 'object' || typeof earlier !== 'object') continue;
    const versions = versionsWithDisk(after, appId);
    if (entry.currentAppEpoch > earlier.currentAppEpoch) yield { appId, versions, root: null };
    const from = Math.min(earlier.rootEpoch ?? wasCurrent, wasCurrent);
    // `dstack fleet rotate --activate` takes an ended stay for the owner's choice of the root that is registered.
    const followsNext = earlier.rootEpoch === current && entry.rootEpoch === undefined;
    const to = followsNext ? rootEpochs.length - 1 : Math.min(entry.rootEpoch ?? current, current);
    if (to > from && from >= firstSafeEpochOf(options))
      yield { appId, versions, root: { pin: rootEpochs[to]?.caPubkey ?? '', isActive: to <= wasCurrent } };
  }
}

export function versionsOf({ apps }: PolicyParts, appId: string): readonly string[] {
  const entry = apps?.get(appId);
  return typeof entry === 'object' ? entry.composeHashes : [];
}

/** The allowed versions of an application, without its enclaves. Only an enclave's hash is an OS image too. */
export function versionsWithDisk({ general, apps }: PolicyParts, appId: string): string[] {
  const entry = apps?.get(appId);
  if (typeof entry !== 'object') return [];
  return entry.composeHashes.filter((hash) => !entry.osImages.includes(hash) && !general?.osImages.includes(hash));
}
