// A copy with the lost revisions lacks the edits that were made after the restore. These steps repeat them in it.
import { changedLines, without } from '../../policy/edit.js';
import { shellWord } from '../../shell-word.js';
import { measurementsOf } from '../machines.js';
import type { NewerCopy } from '../newer-copy.js';
import type { Picture } from '../picture.js';

interface Revocation {
  readonly hash: string;
  /** The arguments of `dstack policy`. */
  readonly words: string;
}

/** @param otherSteps are printed too. A second revocation of one entry would fail */
export function laterEditSteps(
  { undone, lines: ofCopy }: NewerCopy,
  { files: [file], replicas }: Picture,
  draft: string,
  otherSteps: readonly string[],
): string[] {
  const present = file?.lines ?? [];
  const commandsOf = (revocations: readonly Revocation[]): string[] => {
    const own = revocations.filter(({ hash }) => !otherSteps.some((step) => step.includes(hash)));
    return [...new Set(own.map(({ words }) => `    dstack policy ${words} --policy ${shellWord(draft)}`))];
  };
  const revocationsIn = (lines: readonly string[]): Revocation[] =>
    lines.flatMap((line) => revocationOf(line, present) ?? []);
  if (undone === null) {
    const inUse = replicas.flatMap((one) => [...measurementsOf(one), one.osImage]);
    const commands = commandsOf(revocationsIn(without(ofCopy, present)).filter(({ hash }) => !inUse.includes(hash)));
    return [
      'The policy may have been edited since its restore. Repeat those edits in the draft, since they cannot be told from the lost ones.',
      ...(commands.length === 0 ? [] : [UNKNOWN_REVOCATIONS, ...commands]),
    ];
  }
  const commands = commandsOf(revocationsIn(undone.removed));
  // `revoke --app-id` meant every version, also those that only the lost revisions have.
  const emptied = undone.removed
    .flatMap((line) => /^apps\.\w+\.composeHashes /.exec(line)?.[0] ?? [])
    .filter((list) => !present.some((line) => line.startsWith(list)));
  const ofEmptied = ofCopy.filter((line) => emptied.some((list) => line.startsWith(list)));
  const further = commandsOf(revocationsIn(without(ofEmptied, undone.removed)));
  const others = changedLines({ ...undone, removed: undone.removed.filter((line) => !revocationOf(line, present)) });
  return [
    ...(commands.length === 0 ? [] : ['Repeat the revocations that were made after the restore:', ...commands]),
    ...(further.length === 0 ? [] : [UNKNOWN_REVOCATIONS, ...further]),
    ...(others.length === 0
      ? []
      : ['These edits were made after the restore too. Repeat them in the draft, or they are undone:']),
    ...others.map((line) => `  ${line}`),
  ];
}

const UNKNOWN_REVOCATIONS =
  'These commands revoke what only the copy allows. Leave one out only if you know that nobody has revoked its entry since the restore:';

/** The command that removes this line of a policy, if there is one that removes nothing of `present`. */
function revocationOf(line: string, present: readonly string[]): Revocation | null {
  const [, appId, list, hash] = /^(?:apps\.([0-9a-f]+)\.)?([\w.]+) ([0-9a-f]+)$/.exec(line) ?? [];
  if (hash?.length !== 64) return null;
  if (list === 'composeHashes') return { hash, words: `revoke --app-id ${appId} --compose-hash ${hash}` };
  if (list === 'kms.mrAggregated') return { hash, words: `revoke-kms --measurement ${hash}` };
  // `revoke --os-image` takes the image from every application.
  const isImageGone = list === 'osImages' && !present.some((one) => one.endsWith(`osImages ${hash}`));
  return isImageGone ? { hash, words: `revoke --os-image ${hash}` } : null;
}
