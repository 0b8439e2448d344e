import { realpathSync } from 'node:fs';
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

const MAX_BYTES = 16 * 1024 * 1024;

export interface FileEdit {
  readonly path: string;
  /** After the change. */
  readonly policy: PolicyDocument;
  readonly oldText: string;
  readonly isChanged: boolean;
  readonly added: readonly string[];
  readonly removed: readonly string[];
}

type Change = (policy: PolicyDocument, path: string) => void;

export function loadPolicy(path: string): PolicyDocument {
  replacementCheck(path)();
  return readNamed(path, () => new PolicyDocument(decodeText(readWholeFileSync(path, MAX_BYTES))));
}

/**
 * Makes a change in all files, or in none if one refuses it. A kill can still come between two files.
 * @returns the changed settings, `+` or `-` first
 */
export async function editPolicies(paths: readonly string[], change: Change): Promise<string[]> {
  return [...new Set((await editFiles(paths, change)).flatMap(changedLines))];
}

export function changedLines({ added, removed }: FileEdit): string[] {
  return [...removed.map((line) => `- ${line}`), ...added.map((line) => `+ ${line}`)];
}

/** As `editPolicies`. @param beforeWrite sees all edits, and may refuse them by throwing */
export async function editFiles(
  paths: readonly string[],
  change: Change,
  { dryRun = false, beforeWrite }: { dryRun?: boolean; beforeWrite?: (edits: readonly FileEdit[]) => void } = {},
): Promise<readonly FileEdit[]> {
  const files = new Map(paths.map((path) => [dryRun ? path : realpathSync(path), path]));
  const apply = async (): Promise<readonly FileEdit[]> => {
    const edits = [...files.values()].map((path) => {
      const policy = loadPolicy(path);
      return readNamed(path, () => {
        try {
          return prepare(path, policy, change);
        } catch (error) {
          const needsName = files.size > 1 && error instanceof CommandError;
          throw needsName ? new CommandError(error.code, `${path}: ${error.message}`) : error;
        }
      });
    });
    beforeWrite?.(edits);
    if (!dryRun) await write(edits.filter(({ isChanged }) => isChanged));
    return edits;
  };
  // All commands take the locks in one order, so that two never wait for each other.
  const locked = [...files.keys()].toSorted().reduce((inner, path) => () => withEditLock(path, inner), apply);
  return dryRun ? apply() : locked();
}

/** A mistake that the file has already does not hold up a revocation. */
function prepare(path: string, policy: PolicyDocument, change: Change): FileEdit {
  const [oldText, before] = [policy.text, policy.review()];
  change(policy, path);
  const after = policy.review();
  if (after.problems.length > before.problems.length)
    throw refused(`this edit would add a mistake: ${without(after.problems, before.problems).join('; ')}`);
  const [added, removed] = [without(after.lines, before.lines), without(before.lines, after.lines)];
  return { path, policy, oldText, isChanged: policy.text !== oldText, added, removed };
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
