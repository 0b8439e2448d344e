// Looks in the fleet's folder for a copy of the policy with revisions that the policy has lost.
import { isMadeFrom } from '../../../kms/policy/file/lineage.ts';
import type { PolicyParts } from '../../../kms/policy/file/policy-format.ts';
import { MAX_REVISION, type Revision } from '../../../kms/authorization/revision.ts';
import { DstackError, orNull } from '../../../lib/errors/base.ts';
import type { PolicyDocument } from '../../policy/document.ts';
import { loadPolicyFile } from '../../policy/edit.ts';
import type { UndoneEdits } from '../../policy/later-edits.ts';
import { type FleetFile, hasDatabase } from '../../shared/fleet-file/fleet-file.ts';
import { backupsOf, policyInBackup } from '../folder/backups.ts';

export interface NewerCopy {
  readonly path: string;
  readonly revision: Revision;
  /** True if whoever has seen that revision accepts this copy. */
  readonly follows: (seen: Revision) => boolean;
  readonly parts: PolicyParts;
  readonly lines: readonly string[];
  /** The policy's edits since its restore that this copy lacks; null if they cannot be told from the lost ones. */
  readonly undone: UndoneEdits | null;
}

type Present = Pick<NewerCopy, 'revision' | 'follows'>;

const NO_EDITS: UndoneEdits = { added: [], removed: [], inDoubt: [], leaks: [] };

/**
 * Of the copies whose revision the policy lacks, the one with the highest. A revision that was given up does not count.
 * @param policy null for a database without a table
 */
export async function newerCopyOf(fleet: FleetFile, policy: Present | null): Promise<NewerCopy | null> {
  const place = fleet.policy;
  if (place === null) return null;
  const paths = backupsOf(fleet).flatMap((backup) => policyInBackup(backup, place) ?? []);
  // A table knows nothing of the file that the fleet had before it.
  const needsExport = hasDatabase(fleet) && policy !== null;
  let newest: { readonly path: string; readonly copy: PolicyDocument } | undefined;
  for (const path of paths) {
    const copy = orNull(DstackError, () => loadPolicyFile(path));
    if (copy === null || copy.number < (newest?.copy.number ?? 1)) continue;
    // No edit could follow the highest revision, so such a copy repairs nothing.
    if (copy.number === MAX_REVISION) continue;
    if (needsExport && copy.get(['basedOn']) === undefined) continue;
    if (policy?.follows(copy.revision) !== true) newest = { path, copy };
  }
  if (newest === undefined) return null;
  const { path, copy } = newest;
  const { parts, lines } = copy.review();
  const undone = await undoneBy(copy, fleet, policy);
  return { path, revision: copy.revision, follows: (seen) => copy.follows(seen), parts, lines, undone };
}

/** A file has no history, so only one that was not edited since the restore gives an answer. */
async function undoneBy(copy: PolicyDocument, fleet: FleetFile, policy: Present | null): Promise<UndoneEdits | null> {
  if (policy === null || isMadeFrom(copy.get([]))(policy.revision)) return NO_EDITS;
  if (!hasDatabase(fleet)) return null;
  const { undoneInDatabase } = await import('../../policy/undone-edits.ts');
  return undoneInDatabase(String(fleet.policy), copy);
}
