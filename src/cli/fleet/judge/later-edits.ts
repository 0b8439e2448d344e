// A copy with the lost revisions lacks the edits that were made after the restore. These steps repeat them in it.
import { changedLines, without } from '../../policy/edit.ts';
import { leakedWords } from '../../policy/later-epochs.ts';
import { shellWord } from '../../shell-word.ts';
import { measurementsOf } from '../machines/machines.ts';
import type { NewerCopy } from '../policy/newer-copy.ts';
import type { Picture } from '../state/picture.ts';
import { policyOptions } from '../../shared/fleet-file/policy-places.ts';

interface Revocation {
  readonly hash: string;
  /** The arguments of `dstack policy`. */
  readonly words: string;
  /** Those that allow the entry again. They have placeholders, so that pasting them undoes no true revocation. */
  readonly undoing: string;
}

/** @param otherSteps are printed too. A second revocation of one entry would fail */
export function laterEditSteps(
  { undone, lines: ofCopy }: NewerCopy,
  { fleet, store: file, replicas }: Picture,
  draft: string,
  otherSteps: readonly string[],
): string[] {
  const present = file?.lines ?? [];
  const commandsOf = (revocations: readonly Revocation[]): string[] => [
    ...new Set(revocations.map(({ words }) => `    dstack policy ${words} --policy ${shellWord(draft)}`)),
  ];
  const stepsInDoubt = (revocations: readonly Revocation[]): string[] => {
    if (revocations.length === 0) return [];
    const undoings = new Set(
      revocations.map(({ undoing }) => `  \`dstack policy ${undoing} ${policyOptions(fleet)}\``),
    );
    return [UNKNOWN_REVOCATIONS, ...commandsOf(revocations), ALLOW_AGAIN, ...undoings];
  };
  const revocationsIn = (lines: readonly string[]): Revocation[] =>
    lines
      .flatMap((line) => revocationOf(line, present) ?? [])
      .filter(({ hash }) => !otherSteps.some((step) => step.includes(hash)));
  if (undone === null) {
    const inUse = replicas.flatMap((one) => [...measurementsOf(one), one.osImage]);
    return [
      'The policy may have been edited since its restore. Repeat those edits in the draft, since they cannot be told from the lost ones.',
      ...stepsInDoubt(revocationsIn(without(ofCopy, present)).filter(({ hash }) => !inUse.includes(hash))),
    ];
  }
  const certain = revocationsIn(undone.removed);
  const commands = commandsOf(certain);
  // One command takes an image from every list.
  const inDoubt = revocationsIn(undone.inDoubt).filter(({ words }) => !certain.some((one) => one.words === words));
  const withoutCommand = [...undone.removed, ...undone.inDoubt].filter((line) => !revocationOf(line, present));
  const others = changedLines({ ...undone, removed: withoutCommand });
  const marks = undone.leaks.map((leak) => `    dstack policy ${leakedWords(leak)} --policy ${shellWord(draft)}`);
  return [
    ...(marks.length === 0 ? [] : ['Mark the leaks that were marked after the restore:', ...marks]),
    ...(commands.length === 0 ? [] : ['Repeat the revocations that were made after the restore:', ...commands]),
    ...stepsInDoubt(inDoubt),
    ...(others.length === 0
      ? []
      : ['These edits were made after the restore too. Repeat them in the draft, or they are undone:']),
    ...others.map((line) => `  ${line}`),
  ];
}

const UNKNOWN_REVOCATIONS =
  'These commands revoke what only the copy allows. Leave one out only if you know that nobody has revoked its entry since the restore:';
const ALLOW_AGAIN =
  'They also revoke good entries that the restore has lost, which then get no keys. After the last step, ask your editors, and allow again each entry that nobody has revoked:';

/** The command that removes this line of a policy, if there is one that removes nothing of `present`. */
function revocationOf(line: string, present: readonly string[]): Revocation | null {
  const [, appId, list, hash] = /^(?:apps\.([0-9a-f]+)\.)?([\w.]+) ([0-9a-f]+)$/.exec(line) ?? [];
  if (hash?.length !== 64) return null;
  if (list === 'composeHashes')
    return {
      hash,
      words: `revoke --app-id ${appId} --compose-hash ${hash}`,
      undoing: 'allow --app-id <id> --compose-hash <hash>',
    };
  if (list === 'kms.mrAggregated')
    return { hash, words: `revoke-kms --measurement ${hash}`, undoing: 'allow-kms --measurement <measurement>' };
  // `revoke --os-image` takes the image from every application.
  const isImageGone = list === 'osImages' && !present.some((one) => one.endsWith(`osImages ${hash}`));
  const undoing = `allow ${appId === undefined ? '' : `--app-id ${appId} `}--os-image <hash>`;
  return isImageGone ? { hash, words: `revoke --os-image ${hash}`, undoing } : null;
}
