// A digest shows that two policies differ, but not which is newer. So pending-edits.json records the edits that the
// commands have made to a policy file since it was last seen in force. They explain a replica that still has an earlier
// digest.
import type { PolicyDocument } from '../../policy/document.js';
import { loadPolicyFile } from '../../policy/edit.js';
import type { FleetFile } from '../../shared/fleet-file/fleet-file.js';
import { addPendingEdits, recordsOf } from '../../shared/fleet-folder/records.js';

/**
 * Records the digests that each policy file has before and after this edit, by trying it in memory. Call it before the edit
 * is saved, so that a command which is killed in between still recognizes its edit.
 */
export function notePendingEdit(fleet: FleetFile, edit: (policy: PolicyDocument) => void): Promise<void> {
  const edits = fleet.policyFiles.map(loadPolicyFile).map((policy) => {
    const from = policy.digest;
    edit(policy);
    return { from, to: policy.digest };
  });
  return addPendingEdits(fleet, edits);
}

/** Takes a file's present digests, and adds those that it had before each of the pending edits. */
export function digestsBefore(fleet: FleetFile, digests: readonly string[]): string[] {
  const explained = new Set(digests);
  for (const { from, to } of recordsOf(fleet).pendingEdits.toReversed()) if (explained.has(to)) explained.add(from);
  return [...explained];
}
