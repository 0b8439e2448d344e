import { isDatabaseUrl } from '../../policy-service/database/database-url.ts';
import { extendedLineage } from '../../kms/policy/file/lineage.ts';
import { POLICY_FORMAT, type PolicyParts } from '../../kms/policy/file/policy-format.ts';
import { MAX_REVISION } from '../../kms/authorization/revision.ts';
import { HIGHEST_GUIDE } from '../policy-recovery.ts';
import { MAX_JSON_FILE_BYTES } from '../../lib/config/json-file.ts';
import { linesChanged } from '../../lib/config/watched-json-file.ts';
import { decodeText } from '../../lib/encoding/text.ts';
import { readWholeFileSync } from '../../lib/files/read-file.ts';
import { replacementCheck } from '../../lib/files/replaced-file.ts';
import { replaceUserFile } from '../replace-file.ts';
import { readNamed } from '../run-command.ts';
import { refused } from './changes.ts';
import { PolicyDocument } from './document.ts';
import { withEditLock } from './edit-lock.ts';

/** The part of the size limit from which an edit warns. */
const NEARLY_FULL = 0.9;

export interface FileEdit {
  /** Of the file, or the URL of the database. */
  readonly path: string;
  /** After the change. */
  readonly policy: PolicyDocument;
  readonly oldParts: PolicyParts;
  readonly isChanged: boolean;
  readonly added: readonly string[];
  readonly removed: readonly string[];
}

/** For a database, it runs again whenever another editor was quicker. */
type Change = (policy: PolicyDocument, path: string) => void;

interface EditOptions {
  readonly dryRun?: boolean;
  /** Sees the edit, and may refuse it by throwing. */
  readonly beforeWrite?: (edit: FileEdit) => void;
  /** The policy gives up the lost revisions up to this number. */
  readonly givenUp?: number | undefined;
}

const stored = () => import('./stored.ts');

/** @param place the path of a file, or the URL of a database */
export async function loadPolicy(place: string): Promise<PolicyDocument> {
  return isDatabaseUrl(place) ? (await stored()).loadStored(place) : loadPolicyFile(place);
}

export function loadPolicyFile(path: string): PolicyDocument {
  replacementCheck(path)();
  return readNamed(path, () => new PolicyDocument(decodeText(readWholeFileSync(path, MAX_JSON_FILE_BYTES))));
}

export function changedLines({ added, removed }: Pick<FileEdit, 'added' | 'removed'>): string[] {
  return [...removed.map((line) => `- ${line}`), ...added.map((line) => `+ ${line}`)];
}

/** @param place the path of a file, or the URL of a database */
export async function editPolicy(place: string, change: Change, options: EditOptions = {}): Promise<FileEdit> {
  if (isDatabaseUrl(place)) return editStored(place, change, options);
  const { dryRun = false, beforeWrite, givenUp } = options;
  const apply = async (): Promise<FileEdit> => {
    const edit = prepare(place, loadPolicyFile(place), change, givenUp);
    beforeWrite?.(edit);
    if (edit.isChanged && !dryRun) await replaceUserFile(place, edit.policy.text);
    return edit;
  };
  return dryRun ? apply() : withEditLock(place, apply);
}

async function editStored(url: string, change: Change, options: EditOptions): Promise<FileEdit> {
  const { dryRun = false, beforeWrite, givenUp = 0 } = options;
  const { compareAndSwap, documentOf, rowOf } = await stored();
  return compareAndSwap(url, (newest) => {
    const edit = prepare(url, documentOf(newest), change, givenUp);
    beforeWrite?.(edit);
    return { next: edit.isChanged && !dryRun ? rowOf(edit.policy, givenUp) : null, result: edit };
  });
}

/** A mistake that the file has already does not hold up a revocation. */
function prepare(path: string, policy: PolicyDocument, change: Change, givenUp = 0): FileEdit {
  const [oldText, before, parent] = [policy.text, policy.review(), policy.revision];
  const { number } = parent;
  // Any other policy without a number may be edited by hand, which would then stop all keys.
  const isNumbered = number > 0 || isEmpty(policy);
  readNamed(path, () => change(policy, path));
  const isChanged = policy.text !== oldText;
  if (isChanged && isNumbered && policy.number === number) setRevision(policy, number + 1);
  if (policy.number > number)
    policy.set(['lineage'], extendedLineage(policy.get([]), parent, policy.revision, givenUp));
  const after = policy.review();
  if (after.problems.length > before.problems.length)
    throw refused(`this edit would add a mistake: ${without(after.problems, before.problems).join('; ')}`);
  if (isChanged) assertFits(policy);
  return { path, policy, oldParts: before.parts, isChanged, ...linesChanged(POLICY_FORMAT, before.parts, after.parts) };
}

function isEmpty(policy: PolicyDocument): boolean {
  const { parts, problems } = policy.review();
  return parts.apps?.size === 0 && problems.length === 0 && policy.digest === new PolicyDocument('{}').digest;
}

/** @throws CommandError REFUSED */
export function setRevision(policy: PolicyDocument, number: number): void {
  if (number > MAX_REVISION) throw refused(`no revision can be higher than ${MAX_REVISION}: see ${HIGHEST_GUIDE}`);
  policy.set(['revision'], number);
}

/** @throws CommandError REFUSED for a policy that no service and no later command would read */
export function assertFits({ text }: PolicyDocument): void {
  const bytes = Buffer.byteLength(text);
  if (bytes > MAX_JSON_FILE_BYTES)
    throw refused(`the policy would have ${bytes} bytes, and may have ${MAX_JSON_FILE_BYTES}: remove unused entries`);
}

export function sizeWarnings({ text }: PolicyDocument): string[] {
  const part = Buffer.byteLength(text) / MAX_JSON_FILE_BYTES;
  return part < NEARLY_FULL ? [] : [`the policy has ${Math.floor(100 * part)} % of its greatest size, 16 MiB`];
}

export function without(lines: readonly string[], others: readonly string[]): string[] {
  const known = new Set(others);
  return lines.filter((line) => !known.has(line));
}
