// Prints the problems of `dstack fleet status`, so that each cause has one line that begins with "PROBLEM".
import { type Code, type Finding, sentencesOf } from './finding.js';
import type { Picture } from './picture.js';

/** Each of these names a revocation that the fleet's folder remembers, and that the policy lacks. */
const LOST_REVOCATIONS: readonly Code[] = ['RETIRED_KMS_ALLOWED', 'LEAKED_VERSION_ALLOWED'];
/** Each of these says that the policy may be an old copy, and how to get the newest one back. */
const OLD_POLICY: readonly Code[] = ['REVISION_LOST', 'POLICY_DIFFERS', 'POLICY_WENT_BACK'];

const OLD_COPY_PROBLEM =
  'PROBLEM: the policy allows what was revoked, so it may be an old copy. Put the newest one back.';

/**
 * Gives one line for each problem. The lost revocations of an old policy are listed below that problem, and are never
 * left out, since whoever has no newer policy must repeat them.
 */
export function problemLines(picture: Picture, problems: readonly Finding[]): string[] {
  const lost = problems.filter(({ code }) => LOST_REVOCATIONS.includes(code));
  const cause = problems.find(({ code }) => OLD_POLICY.includes(code));
  const isAlone = cause === undefined && lost.length === 1;
  if (lost.length === 0 || isAlone) return groupsOf(picture, problems).map(lineOf);

  const others = groupsOf(
    picture,
    problems.filter((one) => !lost.includes(one)),
  );
  const revocations = revocationLines(lost);
  if (cause === undefined) return [...others.map(lineOf), OLD_COPY_PROBLEM, ...revocations];
  return others.flatMap((group) => [lineOf(group), ...(group.includes(cause) ? revocations : [])]);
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

function revocationLines(lost: readonly Finding[]): string[] {
  const allowed = ({ code, subject }: Finding): string =>
    code === 'RETIRED_KMS_ALLOWED' ? `the retired KMS ${subject}` : `a version of ${subject} from before a leak`;
  return [
    '  If nobody has a newer policy, first repeat the revocations below. This folder remembers no others, but more may be lost.',
    ...lost.flatMap((one) => [`  The policy allows ${allowed(one)}:`, `    ${one.command}`]),
  ];
}
