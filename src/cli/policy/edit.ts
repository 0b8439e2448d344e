import { realpathSync } from 'node:fs';
import { isDatabaseUrl } from '../../policy-service/database/database-url.js';
import { extendedLineage } from '../../kms/policy/file/lineage.js';
import { HIGHEST_GUIDE, MAX_REVISION } from '../../kms/authorization/revision.js';
import { MAX_JSON_FILE_BYTES } from '../../lib/config/json-file.js';
import { decodeText } from '../../lib/encoding/text.js';
import { messageChain } from '../../lib/errors/base.js';
import { CommandError } from '../../lib/errors/command-error.js';
import { readWholeFileSync } from '../../lib/files/read-file.js';
import { replacementCheck } from '../../lib/files/replaced-file.js';
import { replaceUserFile } from '../replace-file.js';
import { readNamed } from '../run-command.js';
import { refused } from './changes.js';
import { PolicyDocument } from './document.js';
import { withEditLock } from './edit-lock.js';

/** The part of the size limit from which an edit warns. */
const NEARLY_FULL = 0.9;

export interface FileEdit {
  /** Of the file, or the URL of the database. */
  readonly path: string;
  /** After the change. */
  readonly policy: PolicyDocument;
  readonly oldText: string;
  readonly isChanged: boolean;
  readonly added: readonly string[];
  readonly removed: readonly string[];
}

/** For a database, it runs again whenever another editor was quicker. */
type Change = (policy: PolicyDocument, path: string) => void;

interface EditOptions {
  readonly dryRun?: boolean;
  /** Sees all edits, and may refuse them by throwing. */
  readonly beforeWrite?: (edits: readonly FileEdit[]) => void;
  /** The policy gives up the lost revisions up to this number. */
  readonly givenUp?: number | undefined;
}

const stored = () => import('./stored.js');

/** @param place the path of a file, or the URL of a database */
export async function loadPolicy(place: string): Promise<PolicyDocument> {
  return isDatabaseUrl(place) ? (await stored()).loadStored(place) : loadPolicyFile(place);
}

export function loadPolicyFile(path: string): PolicyDocument {
  replacementCheck(path)();
  return readNamed(path, () => new PolicyDocument(decodeText(readWholeFileSync(path, MAX_JSON_FILE_BYTES))));
}

/**
 * Makes a change in all files, or in none if one refuses it. A kill can still come between two files.
 * @returns the changed settings, `+` or `-` first
 */
export async function editPolicies(paths: readonly string[], change: Change): Promise<string[]> {
  return [...new Set((await editFiles(paths, change)).flatMap(changedLines))];
}

export function changedLines({ added, removed }: Pick<FileEdit, 'added' | 'removed'>): string[] {
  return [...removed.map((line) => `- ${line}`), ...added.map((line) => `+ ${line}`)];
}

/** As `editPolicies`. */
export async function editFiles(
  paths: readonly string[],
  change: Change,
  options: EditOptions = {},
): Promise<readonly FileEdit[]> {
  const { dryRun = false, beforeWrite, givenUp } = options;
  const url = paths.find(isDatabaseUrl);
  if (url !== undefined && paths.length > 1) throw new CommandError('USAGE', 'a policy in a database has no copies');
  if (url !== undefined) return editStored(url, change, options);
  const files = new Map(paths.map((path) => [dryRun ? path : realpathSync(path), path]));
  const apply = async (): Promise<readonly FileEdit[]> => {
    const edits = [...files.values()].map((path) => {
      const policy = loadPolicyFile(path);
      try {
        return prepare(path, policy, change, givenUp);
      } catch (error) {
        const needsName = files.size > 1 && error instanceof CommandError && !error.message.startsWith(path);
        throw needsName ? new CommandError(error.code, `${path}: ${error.message}`) : error;
      }
    });
    beforeWrite?.(edits);
    if (!dryRun) await write(edits.filter(({ isChanged }) => isChanged));
    return edits;
  };
  // All commands take the locks in one order, so that two never wait for each other.
  const locked = [...files.keys()].toSorted().reduce((inner, path) => () => withEditLock(path, inner), apply);
  return dryRun ? apply() : locked();
}

async function editStored(url: string, change: Change, options: EditOptions): Promise<readonly FileEdit[]> {
  const { dryRun = false, beforeWrite, givenUp = 0 } = options;
  const { compareAndSwap, documentOf, rowOf } = await stored();
  return compareAndSwap(url, (newest) => {
    const edit = prepare(url, documentOf(newest), change, givenUp);
    beforeWrite?.([edit]);
    return { next: edit.isChanged && !dryRun ? rowOf(edit.policy, givenUp) : null, result: [edit] };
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
  const [added, removed] = [without(after.lines, before.lines), without(before.lines, after.lines)];
  return { path, policy, oldText, isChanged, added, removed };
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

/** A written file is never put back, since a KMS may have served its epochs. So the later ones are tried first. */
async function write(edits: readonly FileEdit[]): Promise<void> {
  for (const { path, oldText } of edits.slice(1)) await replaceUserFile(path, oldText);
  const written: string[] = [];
  for (const { path, policy } of edits) {
    await replaceUserFile(path, policy.text).catch((error: unknown) => {
      if (written.length === 0) throw error;
      const state = `only ${written.join(', ')} got the change, so repeat this command`;
      throw new CommandError('REFUSED', `${messageChain(error)}; ${state}`);
    });
    written.push(path);
  }
}

export function without(lines: readonly string[], others: readonly string[]): string[] {
  const known = new Set(others);
  return lines.filter((line) => !known.has(line));
}
