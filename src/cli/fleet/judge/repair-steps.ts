// The one procedure that repairs a policy which has gone back. Commands are indented, so that they can be pasted in order.
import { MAX_REVISION, type Revision, writeRevision } from '../../../kms/authorization/revision.ts';
import { HIGHEST_GUIDE, RECOVERY_GUIDE, renumberCommand } from '../../policy-recovery.ts';
import { shellWord } from '../../shell-word.ts';
import { policyDraft } from '../../shared/fleet-folder/paths.ts';
import { editLines, lostEdits, replaceFileCommand } from '../policy/lost-edits.ts';
import type { NewerCopy } from '../policy/newer-copy.ts';
import type { Picture, Store } from '../state/picture.ts';
import { laterEditSteps } from './later-edits.ts';
import { highestOf, type Loss } from './lost-revisions.ts';
import { lostRevocations } from './policy.ts';

const NO_COPY =
  'No backup in this folder has a revision that the policy lacks. If a colleague has one, copy it into backups/, and run `dstack fleet status` again.';
const BETWEEN_RESTORES =
  'If the database was restored twice, the edits in between are lost too, and their numbers may now have other content.';
const command = (text: string): string => `    ${text}`;

export function repairSteps(picture: Picture, loss: Loss): string[] {
  const { store: file, newerCopy } = picture;
  const all = [...loss.revisions, ...loss.remembered];
  const last = all.find(({ number }) => number === MAX_REVISION);
  if (last !== undefined)
    return [`No revision can follow that one. Put it back, or follow ${HIGHEST_GUIDE} with ${writeRevision(last)}.`];
  if (file !== null && isEditedByHand(file, all))
    return [
      `${file.path} was edited by hand, and still has that number. Give it the next one:`,
      command(renumberCommand(file.revision.number, shellWord(file.path))),
    ];
  const steps = newerCopy === null ? stepsWithoutCopy(picture, all) : stepsFrom(newerCopy, picture, all);
  return [...steps, `See ${RECOVERY_GUIDE}.`];
}

function isEditedByHand({ isDatabase, revision, isMadeFrom }: Store, all: readonly Revision[]): boolean {
  const highest = all.filter(({ number }) => number === highestOf(all));
  return (
    !isDatabase &&
    highest.every((one) => one.number === revision.number && one.hash !== revision.hash && isMadeFrom(one))
  );
}

function stepsWithoutCopy(picture: Picture, all: readonly Revision[]): string[] {
  const { fleet, store: file, isDatabaseEmpty } = picture;
  const [place, lost] = [fleet.policy, highestOf(all)];
  const word = place === null ? '<policy>' : shellWord(place);
  if (isDatabaseEmpty)
    return [
      `The database has no policy. ${NO_COPY}`,
      "Otherwise import the newest copy that you can find, as the database's owner, and run `dstack fleet status` again:",
      command(`dstack policy import <that file> --policy ${word}`),
    ];
  const repeated = repeatSteps(picture, lost, place ?? 'the policy');
  if (file !== null && all.every((one) => file.follows(one)))
    return [
      `${file.path} has revision ${file.revision.number}, and needs no other number. But that does not prove that it has the lost edits.`,
      ...repeated,
    ];
  return [
    NO_COPY,
    ...repeated,
    'Only then run this. It undoes every lost revocation that you have not repeated:',
    command(renumberCommand(lost, word)),
  ];
}

/** Asks for the edits that no copy has. The folder knows only some of them. */
function repeatSteps(picture: Picture, lost: number, place: string): string[] {
  const isFile = picture.store?.isDatabase === false;
  const further = isFile ? "The policy service's file may have some of them." : BETWEEN_RESTORES;
  return [
    `Repeat in ${place} every edit up to revision ${lost} that it lacks, revocations above all. ${further} Ask your editors, since no audit log shows what was revoked.`,
    ...editLines(lostEdits(picture, lostRevocations(picture))),
  ];
}

/** A revocation or a leak leaves no trace if it finds nothing, or if its result is that of a lost edit. */
function unseenRevocations(draft: string | null): string[] {
  const where = draft === null ? 'on a copy of that file, and use the copy below' : `with --policy ${shellWord(draft)}`;
  return [
    `The policy cannot show every revocation since the restore. If anybody has run a \`revoke\` or a \`revoke-kms\`, even in vain, run that same command ${where}. Give it one value at a time, since one that is gone already stops the whole command. Repeat each later \`allow\` that still holds too, and keep their order.`,
    'If the copy records a leak, and a further leak of that application was marked since the restore, mark that one there too. Do not mark the same leak twice, which blocks the mended version.',
  ];
}

/** All edits are made in a draft, so that no revocation is undone even for a moment. */
function stepsFrom(copy: NewerCopy, picture: Picture, all: readonly Revision[]): string[] {
  const { fleet, store: file } = picture;
  const draft = policyDraft(fleet);
  const isInPolicy = (one: Revision): boolean =>
    file !== null && (file.isDatabase ? file.follows(one) : file.isMadeFrom(one));
  const nowhere = all.filter((one) => !copy.follows(one) && !isInPolicy(one));
  const drafted = { ...picture, store: file && { ...file, path: draft, parts: copy.parts } };
  const repeated = nowhere.length === 0 ? [] : repeatSteps(drafted, highestOf(nowhere), draft);
  const edits = [...laterEditSteps(copy, picture, draft, repeated), ...repeated];

  const place = String(fleet.policy);
  const isFile = file?.isDatabase === false;
  // A reader of the file may have seen the file's own revision. An import gives up all up to the number of its file.
  const unfollowed = isFile
    ? [...all, file.revision].filter((one) => !copy.follows(one))
    : nowhere.filter(({ number }) => file === null || number > copy.revision.number);
  const givingUp = (where: string): string[] =>
    unfollowed.length === 0 ? [] : [command(renumberCommand(highestOf(unfollowed), shellWord(where)))];
  const needsDraft = edits.length > 0 || (isFile && unfollowed.length > 0);
  const source = needsDraft ? draft : copy.path;
  const replace = file === null ? '' : ` --replace ${file.revision.number}`;
  const asOwner = file === null ? ', with the login that made the first import (policy_owner) in the URL' : '';
  const consequence = nowhere.length === 0 ? '' : '. That undoes every lost revocation that you have not repeated';
  const other = highestOf(nowhere) > copy.revision.number ? '' : 'the other ';
  return [
    `${copy.path} has revision ${copy.revision.number}${nowhere.length === 0 ? '' : `, but no copy here has ${other}revision ${highestOf(nowhere)}`}.`,
    ...(needsDraft ? ['Begin with a draft of it:', command(`cp ${shellWord(copy.path)} ${shellWord(draft)}`)] : []),
    ...edits,
    ...unseenRevocations(needsDraft ? draft : null),
    `${needsDraft ? 'Only then put the draft' : 'Put it'} in force${asOwner}${consequence}:`,
    ...(isFile
      ? [...givingUp(draft), command(replaceFileCommand(place, source))]
      : [
          command(`dstack policy import ${shellWord(source)}${replace} --policy ${shellWord(place)}`),
          ...givingUp(place),
        ]),
  ];
}
