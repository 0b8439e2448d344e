// Prints the problems of `dstack fleet status`, so that each cause has one line that begins with "PROBLEM".
import { type Code, type Finding, linesOf } from '../finding.ts';
import { editLines, isLostRevocation, type LostEdit, lostEdits, replaceFileCommand } from '../policy/lost-edits.ts';
import type { Picture } from '../state/picture.ts';

/** Each of these says that the policy may be an old copy, and how to get the newest one back. */
const OLD_POLICY: readonly Code[] = ['POLICY_DIFFERS', 'POLICY_WENT_BACK'];

const OLD_COPY_PROBLEM =
  'PROBLEM: the policy allows what was revoked, so it may be an old copy. Put the newest one back.';

/**
 * Gives one line for each problem. Below the problem of an old policy stands its repair, which takes the place of the
 * lost revocations.
 */
export function problemLines(picture: Picture, problems: readonly Finding[]): string[] {
  const loss = problems.find(({ code }) => code === 'REVISION_LOST');
  if (loss !== undefined) {
    const others = groupsOf(
      picture,
      problems.filter((one) => one !== loss && !isLostRevocation(one)),
    );
    const [fault, ...steps] = linesOf([loss]);
    return [
      ...others.flatMap(linesOfGroup),
      `PROBLEM: ${fault}`,
      ...steps.map((line) => (line.startsWith(' ') ? line : `  ${line}`)),
    ];
  }
  const cause = problems.find(({ code }) => OLD_POLICY.includes(code));
  const edits = lostEdits(picture, problems);
  const isOldCopy = cause !== undefined || (problems.some(isLostRevocation) && edits.length > 1);
  const repair = isOldCopy ? repairLines(picture, edits) : [];
  if (repair.length === 0) return groupsOf(picture, problems).flatMap(linesOfGroup);

  const others = groupsOf(
    picture,
    problems.filter((one) => !isLostRevocation(one)),
  );
  if (cause === undefined) return [...others.flatMap(linesOfGroup), OLD_COPY_PROBLEM, ...repair];
  return others.flatMap((group) => [...linesOfGroup(group), ...(group.includes(cause) ? repair : [])]);
}

/** Replicas share a group if their problems differ only in their own name and url, and these stand at the start. */
function groupsOf({ replicas }: Picture, problems: readonly Finding[]): Finding[][] {
  const withoutReplica = ({ subject, text }: Finding): string => {
    const url = replicas.find(({ name }) => name === subject)?.url;
    const start = [`${subject}: ${url} `, `${subject}: `].find((one) => text.startsWith(one)) ?? '';
    return text.slice(start.length);
  };
  return [...Map.groupBy(problems, withoutReplica).values()];
}

/** The indented commands at the end of a finding keep their own lines, so that they can be copied. */
function linesOfGroup([first, ...others]: readonly Finding[]): string[] {
  const lines = first === undefined ? [] : linesOf([first]);
  const at = lines.findLastIndex((line) => !line.startsWith(' ')) + 1;
  const alsoOn = others.length === 0 ? '' : ` (The same holds for ${others.map(({ subject }) => subject).join(', ')}.)`;
  return [`PROBLEM: ${lines.slice(0, at).join(' ')}${alsoOn}`, ...lines.slice(at)];
}

/** A backup has every edit up to its time, while this folder knows of only some. So a newer backup comes first. */
function repairLines({ newerCopy, store: file }: Picture, edits: readonly LostEdit[]): string[] {
  if (file?.isDatabase === false && newerCopy !== null && newerCopy.revision.number > file.revision.number)
    return [
      `  If nobody has the newest policy, start from this copy of revision ${newerCopy.revision.number}, which is newer than your file:`,
      `    ${replaceFileCommand(file.path, newerCopy.path)}`,
      '  Repeat in it every edit that was made after that copy, revocations above all. The new folder keeps your file, which may have such edits. Then run `dstack fleet status` again.',
    ];
  if (edits.length === 0) return [];
  return [
    '  If nobody has a newer policy, repeat all edits below before you renumber the policy. More may be lost, such as allowed and revoked versions.',
    ...editLines(edits),
  ];
}
