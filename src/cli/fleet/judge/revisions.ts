// Has the policy lost a revision that a replica has seen, and which replicas serve by it all the same?
import { renumberCommand } from '../../../kms/policy/revision.js';
import { shellWord } from '../../shell-word.js';
import { type Finding, finding } from '../finding.js';
import type { Picture, PolicyFile } from '../picture.js';
import { type Replica, serves, type Serving, type ShownRevision } from '../replicas.js';

type Witness = Serving & { readonly revision: ShownRevision };

export const namesOf = (replicas: readonly Replica[]): string => replicas.map(({ name }) => name).join(', ');

/** The replicas that have seen a revision which the policy lacks. A running service refuses such a database for them. */
export function witnessesOfLoss({ replicas, files: [file] }: Picture): readonly Witness[] {
  return replicas.filter(serves).filter((one): one is Witness => {
    const { revision, policyDigest } = one;
    if (revision === null || revision.hash === '') return false;
    return revision.isRefusing || (!policyDigest && file?.isDatabase === true && !file.follows(revision));
  });
}

export function* revisionFindings(picture: Picture): Iterable<Finding> {
  const witnesses = witnessesOfLoss(picture);
  if (witnesses.length === 0) return;
  const [file] = picture.files;
  const highest = Math.max(...witnesses.map(({ revision }) => revision.number));
  const cause = `the policy service lacks revision ${highest}, which has been in force, so no key comes from ${namesOf(witnesses)}.`;
  const hasAll = file !== undefined && witnesses.every(({ revision }) => file.follows(revision));
  // The lineage of a file may have gaps, so its higher number may come from edits of an older copy.
  const isKnown = file !== undefined && (file.isDatabase || file.revision.number === highest);
  yield hasAll && isKnown ? behind(file, cause) : lost(file, cause, highest);
  const knowsAsMuch = ({ revision }: Serving): boolean =>
    witnesses.some((one) => one.revision.number === revision?.number && one.revision.hash === revision.hash);
  for (const replica of picture.replicas.filter(serves))
    if (!witnesses.some((one) => one === replica) && !knowsAsMuch(replica))
      yield finding(
        'REVISION_MISSED',
        replica.name,
        `${replica.name}: it does not show the lost revision ${highest}, so it may give keys to whatever was revoked in the lost revisions. Keep callers away from it until the policy is mended`,
      );
}

function behind({ path, isDatabase, revision }: PolicyFile, cause: string): Finding {
  const advice = isDatabase
    ? `${path} has it, so make every instance of the service read that database.`
    : `${path} has revision ${revision.number}: send it with send-policy. Take no entry from the service's older file. The script stops if somebody has edited that since.`;
  return finding('POLICY_BEHIND', path, [cause, advice]);
}

function lost(file: PolicyFile | undefined, cause: string, highest: number): Finding {
  const command = renumberCommand(highest, file && shellWord(file.path));
  const text = [
    cause,
    'Put the newest policy back, if anybody has it.',
    ...(file?.isDatabase === false && file.revision.number > highest
      ? [
          `${file.path} has revision ${file.revision.number}, which does not show that it has the edits of revision ${highest}.`,
        ]
      : []),
    `Otherwise make sure that ${file?.path ?? 'the policy'} has every edit up to revision ${highest}, revocations above all.`,
    `Only then run \`${command}\`${file?.isDatabase ? '' : ', and send the file'}.`,
  ];
  return finding('REVISION_LOST', file?.path ?? '', text, command);
}
