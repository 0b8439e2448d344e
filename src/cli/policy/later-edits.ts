// Compares a copy that has the lost revisions with what was done to the policy after its restore.
import { type FileEdit, without } from './edit.js';

/** The lines that edits have added and a copy lacks, and those that they have removed and the copy allows. */
export interface UndoneEdits extends Pick<FileEdit, 'added' | 'removed'> {
  /** Lines that only the copy has, and that one of those edits may have meant too. The history does not record commands. */
  readonly inDoubt: readonly string[];
}

/** Each way in which `revoke` can name this line together with others: by its application, its version or its image. */
function groupsOf(line: string): string[] {
  const [, appId, list, hash] = /^(?:apps\.(\w+)\.)?(composeHashes|osImages) (\w+)$/.exec(line) ?? [];
  if (list === undefined) return [];
  return list === 'osImages' ? [`image ${hash}`] : [`application ${appId}`, `version ${hash}`];
}

/** Takes the lines of each revision, from the newest back to the last one that the copy shares. */
export class LaterEdits {
  /** The lines of all revisions, so that a line which was added and removed again counts as revoked. */
  readonly #everListed = new Set<string>();
  /** The groups that some edit has left without a line. */
  readonly #emptied = new Set<string>();
  #newest: readonly string[] | null = null;
  #oldest: readonly string[] = [];

  addEarlier(lines: readonly string[]): void {
    const left = new Set((this.#newest === null ? lines : this.#oldest).flatMap(groupsOf));
    for (const group of lines.flatMap(groupsOf)) if (!left.has(group)) this.#emptied.add(group);
    for (const line of lines) this.#everListed.add(line);
    this.#newest ??= lines;
    this.#oldest = lines;
  }

  undoneBy(copy: readonly string[]): UndoneEdits {
    const newest = this.#newest ?? [];
    const onlyInCopy = without(copy, newest);
    const removed = onlyInCopy.filter((line) => this.#everListed.has(line));
    const inDoubt = without(onlyInCopy, removed).filter((line) => groupsOf(line).some((one) => this.#emptied.has(one)));
    // Without such a list, the copy allows all that was taken from it.
    const narrowed = without([...this.#everListed], newest).filter((line) => {
      const list = /^apps\.\w+\.(?:platforms|gcpProjects|devices) /.exec(line)?.[0];
      return list !== undefined && !copy.some((one) => one.startsWith(list));
    });
    return { added: without(without(newest, this.#oldest), copy), removed: [...removed, ...narrowed], inDoubt };
  }
}
