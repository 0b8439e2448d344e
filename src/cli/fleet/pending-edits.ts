// A digest shows that two policies differ, but not which is newer. So pending-edits.json records the edits that the
// commands have made to a policy file since it was last seen in force. They explain a replica that still has an earlier
// digest.
import { rm } from 'node:fs/promises';
import { join } from 'node:path';
import { z } from 'zod';
import type { PolicyDocument } from '../policy/document.js';
import { loadPolicyFile } from '../policy/edit.js';
import type { FleetFile } from './fleet-file.js';
import { keepJson, readKeptJson } from './run.js';

/** Each edit has the digests before and after it. The oldest comes first. */
const pendingSchema = z.object({ edits: z.array(z.object({ from: z.string(), to: z.string() })) });
const pendingFile = ({ directory }: FleetFile): string => join(directory, 'pending-edits.json');
const pendingEdits = (fleet: FleetFile) => readKeptJson(pendingFile(fleet), pendingSchema)?.edits ?? [];

/**
 * Records the digests that each policy file has before and after this edit, by trying it in memory. Call it before the edit
 * is saved, so that a command which is killed in between still recognizes its edit.
 */
export function notePendingEdit(fleet: FleetFile, edit: (policy: PolicyDocument) => void): Promise<void> {
  const edits = fleet.policyFiles.map(loadPolicyFile).flatMap((policy) => {
    const before = policy.digests();
    edit(policy);
    return policy.digests().map((to, index) => ({ from: before[index], to }));
  });
  return keepJson(pendingFile(fleet), { edits: [...pendingEdits(fleet), ...edits] });
}

/**
 * Deletes the record of the pending edits. Call it once they are in force. A later revocation can give the policy in
 * force an earlier digest again, and that must not look like an edit that is not sent yet.
 */
export function forgetPendingEdits(fleet: FleetFile): Promise<void> {
  return rm(pendingFile(fleet), { force: true });
}

/** Takes a file's present digests, and adds those that it had before each of the pending edits. */
export function digestsBefore(fleet: FleetFile, digests: readonly string[]): string[] {
  const explained = new Set(digests);
  for (const { from, to } of pendingEdits(fleet).toReversed()) if (explained.has(to)) explained.add(from);
  return [...explained];
}
