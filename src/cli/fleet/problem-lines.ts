// Prints the problems of `dstack fleet status`, so that each cause has one line that begins with "PROBLEM".
import { type Code, type Finding, sentencesOf } from './finding.js';
import { isLostRevocation, type LostEdit, lostEdits } from './lost-edits.js';
import type { Picture } from './picture.js';

/** Each of these says that the policy may be an old copy, and how to get the newest one back. */
const OLD_POLICY: readonly Code[] = ['REVISION_LOST', 'POLICY_DIFFERS', 'POLICY_WENT_BACK'];

const OLD_COPY_PROBLEM =
  'PROBLEM: the policy allows what was revoked, so it may be an old copy. Put the newest one back.';

/**
 * Gives one line for each problem. The edits that an old policy has lost are listed below that problem, and are never
 * left out, since whoever has no newer policy must repeat them.
 */
export function problemLines(picture: Picture, problems: readonly Finding[]): string[] {
  const cause = problems.find(({ code }) => OLD_POLICY.includes(code));
  const edits = lostEdits(picture, problems);
  const isOldCopy = cause !== undefined || (problems.some(isLostRevocation) && edits.length > 1);
  if (!isOldCopy || edits.length === 0) return groupsOf(picture, problems).map(lineOf);

  const others = groupsOf(
    picture,
    problems.filter((one) => !isLostRevocation(one)),
  );
  if (cause === undefined) return [...others.map(lineOf), OLD_COPY_PROBLEM, ...editLines(edits)];
  return others.flatMap((group) => [lineOf(group), ...(group.includes(cause) ? editLines(edits) : [])]);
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

function lineOf([first, ...others]: readonly Finding[]): string {
  const sentences = first === undefined ? '' : sentencesOf(first);
  const alsoOn = others.length === 0 ? '' : ` (The same holds for ${others.map(({ subject }) => subject).join(', ')}.)`;
  return `PROBLEM: ${sentences}${alsoOn}`;
}

function editLines(edits: readonly LostEdit[]): string[] {
  return [
    '  Look for a newer policy in version control and in backups/ too. After you have put one back, run `dstack fleet status` again.',
    '  If there is none, repeat the edits below before you renumber or send the policy. More may be lost, such as allowed and revoked versions.',
    ...edits.flatMap(({ fault, commands }) => [
      `  The policy ${fault}:`,
      ...commands.map((command) => `    ${command}`),
    ]),
  ];
}
