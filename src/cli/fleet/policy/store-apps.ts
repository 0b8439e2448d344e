// The edits of applications in a store.
import { sha256 } from '../../../lib/crypto/sha256.ts';
import { hex } from '../../../lib/encoding/hex.ts';
import { entryOf, refused } from '../../policy/changes.ts';
import type { PolicyDocument } from '../../policy/document.ts';
import { addPlatforms } from '../../policy/platforms.ts';
import type { FleetFile } from '../../shared/fleet-file/fleet-file.ts';
import { recordsOf } from '../../shared/fleet-folder/records.ts';
import { trustedRoots } from '../../shared/fleet-folder/roots.ts';
import { versionName } from '../apps/version-name.ts';
import type { EditOf } from './change.ts';

/** It follows from the first root and the name, so a lost folder loses no id, and no two fleets share one. */
export function idOfName(fleet: FleetFile, name: string): string {
  const [first] = trustedRoots(fleet);
  if (first === undefined) throw refused(`${name} gets its id from the first root, which \`dstack fleet apply\` makes`);
  return hex(sha256(`dstack application\n${first.k256_pubkey}\n${name}`)).slice(0, 40);
}

/** Returns a note if that has ended the application's stay. The caller checks that no enclave's image is shared. */
export function allowVersion(fleet: FleetFile, policy: PolicyDocument, edit: EditOf<'allow-version'>): string[] {
  const { name, appId, composeHash, platforms, gcpProjects } = edit;
  const entry = policy.apps(appId)[0] ?? ['apps', appId];
  const isNew = policy.get(entry) === undefined;
  const lists = [[...entry, 'leak', 'composeHashes'], ['leakedComposeHashes']];
  if (lists.some((list) => policy.lists(list, composeHash)) || recordsOf(fleet).leakedVersions.includes(composeHash))
    throw refused(
      `${versionName(name, edit)} had keys that leaked, and gets nothing again: change the application, so that its hash is new`,
    );
  policy.add([...entry, 'composeHashes'], composeHash);
  for (const image of edit.osImages) policy.add([...entry, 'osImages'], image);
  // Machines may run under an existing entry, so its platforms and devices stay.
  if (isNew) {
    policy.set([...entry, 'allowAnyDevice'], true);
    addPlatforms(policy, entry, entryOf(policy, appId).rules, { platforms, gcpProjects });
  }
  const { rootEpoch: stay = edit.rootEpoch } = entryOf(policy, appId).rules;
  if (stay >= edit.rootEpoch) return [];
  policy.set([...entry, 'rootEpoch'], undefined);
  return [
    `Note: ${name} moves to root epoch ${edit.rootEpoch}, so its guests that pin root epoch ${stay} no longer boot.`,
  ];
}

export function removeVersions(policy: PolicyDocument, edit: EditOf<'remove-version' | 'remove-other-versions'>): void {
  if (policy.apps(edit.appId).length === 0) return;
  // A malformed entry may hide a version, which would be allowed again once that is corrected.
  const { composeHashes } = entryOf(policy, edit.appId).rules;
  const removed =
    edit.kind === 'remove-version' ? [edit.composeHash] : composeHashes.filter((hash) => !edit.kept.includes(hash));
  for (const entry of policy.apps(edit.appId)) policy.removeAll([...entry, 'composeHashes'], new Set(removed));
}
