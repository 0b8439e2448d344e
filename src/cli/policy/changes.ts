// The edits of KMSs, roots and epochs. Hex is in lower case, without 0x. Each throws CommandError REFUSED.
import type { GeneralRules } from '../../kms/policy/file/policy-format.ts';
import { isSilentAboutDevices } from '../../kms/policy/file/policy-review.ts';
import { isJsonObject } from '../../lib/encoding/json-fields.ts';
import { CommandError } from '../../lib/errors/command-error.ts';
import type { PolicyDocument } from './document.ts';

export type RootKeys = GeneralRules['rootEpochs'][number];

export function allowKms(policy: PolicyDocument, measurement: string, osImage?: string | null): void {
  const kms = partOf(policy, 'kms');
  policy.add(['kms', 'mrAggregated'], measurement);
  if (kms.mrAggregated.length === 0 && isSilentAboutDevices(kms)) policy.set(['kms', 'allowAnyDevice'], true);
  if (typeof osImage === 'string') policy.add(['osImages'], osImage);
}

export function revokeKms(policy: PolicyDocument, measurement: string): void {
  // A malformed entry may hide the measurement, which would be allowed again once that is corrected.
  if (!policy.remove(['kms', 'mrAggregated'], measurement)) partOf(policy, 'kms');
}

export function registerRoot(policy: PolicyDocument, epoch: number, { caPubkey, k256Pubkey }: RootKeys): void {
  const { rootEpochs } = partOf(policy, 'general');
  const present = rootEpochs[epoch];
  if (present?.caPubkey === caPubkey && present.k256Pubkey === k256Pubkey) return;
  if (present !== undefined)
    throw refused(
      `root epoch ${epoch} is registered with other keys. If that root was never activated, and nobody needs it, withdraw it from this policy first, with \`dstack policy withdraw-root --root-epoch ${epoch}\``,
    );
  if (epoch > rootEpochs.length) throw refused(`root epoch ${rootEpochs.length} must be registered first`);
  const earlier = rootEpochs.findIndex((root) => root.caPubkey === caPubkey || root.k256Pubkey === k256Pubkey);
  if (earlier >= 0) throw refused(`these keys are registered as root epoch ${earlier}`);
  policy.set(['rootEpochs'], [...rootEpochs, { caPubkey, k256Pubkey }]);
}

export function withdrawRoot(policy: PolicyDocument, epoch: number): void {
  const { rootEpochs, currentRootEpoch } = partOf(policy, 'general');
  if (epoch >= rootEpochs.length) return;
  if (epoch <= currentRootEpoch) throw refused(`root epoch ${epoch} was activated, so data may depend on it`);
  if (epoch < rootEpochs.length - 1) throw refused(`root epoch ${rootEpochs.length - 1} must be withdrawn first`);
  policy.set(['rootEpochs'], rootEpochs.slice(0, epoch));
}

export function activateRoot(policy: PolicyDocument, epoch: number): void {
  const { rootEpochs, currentRootEpoch } = partOf(policy, 'general');
  if (epoch >= rootEpochs.length) throw refused(`root epoch ${epoch} is not registered`);
  if (epoch < currentRootEpoch) throw refused(`root epoch ${currentRootEpoch} is active, and epochs do not go back`);
  if (epoch > currentRootEpoch) policy.set(['currentRootEpoch'], epoch);
}

/** Keeps every application that has no stay on the current root, apart from those with these ids. */
export function stayAll(policy: PolicyDocument, moved: readonly string[] = []): void {
  const { currentRootEpoch } = partOf(policy, 'general');
  const spared = new Set(moved.flatMap((appId) => policy.apps(appId).map(([, name]) => name)));
  for (const field of stayFields(policy))
    if (policy.get(field) === undefined && !spared.has(field[1])) policy.set(field, currentRootEpoch);
}

export function endStays(policy: PolicyDocument): void {
  for (const field of stayFields(policy)) if (policy.get(field) !== undefined) policy.set(field, undefined);
}

export function stayFields(policy: PolicyDocument): string[][] {
  return policy.apps().flatMap((entry) => (isJsonObject(policy.get(entry)) ? [[...entry, 'rootEpoch']] : []));
}

export function setAppEpoch(policy: PolicyDocument, appId: string, epoch: number): void {
  const { path, rules } = entryOf(policy, appId);
  if (epoch === rules.currentAppEpoch) return;
  if (epoch < rules.currentAppEpoch)
    throw refused(`application ${appId} has app epoch ${rules.currentAppEpoch}, and epochs do not go back`);
  if (partOf(policy, 'general').rootEpochs.length === 0)
    throw refused(
      'a new app epoch needs the root in rootEpochs: register it as `dstack kms epochs` shows, and repeat this command',
    );
  policy.set([...path, 'currentAppEpoch'], epoch);
}

/**
 * Raises the app epoch and refuses all versions so far. It is one edit, so that no KMS sees the new epoch beside a
 * version that the thief can pose as. Do not call `setAppEpoch` before it.
 * @param to the new app epoch. With it, a repetition changes nothing, and is refused once a new version is allowed.
 *   Without it, each call marks a further leak, because the file does not say whether the current keys were served.
 * @param served versions that have had the keys, also those that the file no longer shows
 */
export function markLeaked(policy: PolicyDocument, appId: string, to?: number, served: readonly string[] = []): void {
  const { path, rules } = entryOf(policy, appId);
  const { currentAppEpoch: current, composeHashes, leak } = rules;
  const epoch = to ?? current + 1;
  const isRepeated = epoch === current && leak?.appEpoch === epoch - 1;
  const blocked = new Set(leak?.composeHashes);
  if (isRepeated && composeHashes.every((hash) => blocked.has(hash))) {
    for (const hash of served) if (!blocked.has(hash)) policy.add([...path, 'leak', 'composeHashes'], hash);
    return;
  }
  if (epoch <= current)
    throw refused(
      `the versions so far could get the keys of app epoch ${current}, so the new one must be later: for a new leak, give --to ${current + 1}`,
    );
  setAppEpoch(policy, appId, epoch);
  // A hash of another length never matched, and would spoil the entry here.
  const versions = [...(leak?.composeHashes ?? []), ...composeHashes, ...served].filter((hash) =>
    /^[0-9a-f]{64}$/.test(hash),
  );
  policy.set([...path, 'composeHashes'], []);
  policy.set([...path, 'leak'], { appEpoch: epoch - 1, composeHashes: [...new Set(versions)] });
}

/** Revokes the versions that had keys of a leaked root, and lists them so that no editor allows one again. */
export function revokeLeakedVersions(policy: PolicyDocument, versions: readonly string[]): void {
  const leaked = new Set(versions);
  for (const entry of policy.apps()) policy.removeAll([...entry, 'composeHashes'], leaked);
  const barred = partOf(policy, 'general').leakedComposeHashes;
  // A hash of another length never matched, and would spoil the list.
  const all = new Set([...barred, ...versions.filter((hash) => /^[0-9a-f]{64}$/.test(hash))]);
  if (all.size > new Set(barred).size) policy.set(['leakedComposeHashes'], [...all]);
}

export function partOf<Name extends 'general' | 'kms'>(policy: PolicyDocument, name: Name) {
  const part = policy.excerpt()[name];
  if (part === null) throw refused(`the file has a mistake: ${policy.review().problems.join('; ')}`);
  return part;
}

export function entryOf(policy: PolicyDocument, appId: string) {
  const [path] = policy.apps(appId);
  if (path === undefined) throw refused(`the policy has no application ${appId}`);
  const rules = policy.excerpt(appId).apps?.get(appId) ?? policy.review().problems.join('; ');
  if (typeof rules === 'string') throw refused(`the file has a mistake: ${rules}`);
  return { path, rules };
}

export const refused = (reason: string): CommandError => new CommandError('REFUSED', `${reason}; nothing was changed`);
