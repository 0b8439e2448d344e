// Compares a copy that has the lost revisions with what was done to the policy after its restore.
import { type Allowed, confinementOf } from './confinement.ts';
import { type FileEdit, without } from './edit.ts';
import { epochsIn, isReached, type LaterLeak, leaksIn } from './later-epochs.ts';

/** The lines that edits have added and a copy lacks, and those that they have removed and the copy allows. */
export interface UndoneEdits extends Pick<FileEdit, 'added' | 'removed'> {
  /** Lines that only the copy has, and that one of those edits may have meant too. The history does not record commands. */
  readonly inDoubt: readonly string[];
  /** Those that the copy does not record. The other lists leave out what marking them will change. */
  readonly leaks: readonly LaterLeak[];
}

const SET_BY_A_LEAK = /^apps\.(\w+)\.(?:leak\.appEpoch|currentAppEpoch) /;
const CLEARED_BY_A_LEAK = /^apps\.(\w+)\.(?:leak\.appEpoch|currentAppEpoch|composeHashes) /;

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
  /** For each list that confines an entry, all that it has allowed in any revision. */
  readonly #everAllowed = new Map<string, Allowed>();
  #newest: readonly string[] | null = null;
  #oldest: readonly string[] = [];

  addEarlier(lines: readonly string[]): void {
    const left = new Set((this.#newest === null ? lines : this.#oldest).flatMap(groupsOf));
    for (const group of lines.flatMap(groupsOf)) if (!left.has(group)) this.#emptied.add(group);
    for (const line of lines) this.#everListed.add(line);
    for (const [list, allowed] of confinementOf(lines)) {
      const later = this.#everAllowed.get(list);
      const isOpen = allowed === null || later === null;
      this.#everAllowed.set(list, isOpen ? null : [...new Set([...(later ?? []), ...allowed])]);
    }
    this.#newest ??= lines;
    this.#oldest = lines;
  }

  undoneBy(copy: readonly string[]): UndoneEdits {
    const newest = this.#newest ?? [];
    const onlyInCopy = without(copy, newest);
    const removed = onlyInCopy.filter((line) => this.#everListed.has(line));
    const inDoubt = without(onlyInCopy, removed).filter((line) => groupsOf(line).some((one) => this.#emptied.has(one)));
    const confined = this.#confinementsUndoneBy(copy);
    const added = this.#addedBeyond(copy);
    const leaks = leaksIn(added, copy);
    const unlessMarked = (lines: readonly string[], fields: RegExp): string[] =>
      [...new Set(lines)].filter((line) => !leaks.some(({ appId }) => fields.exec(line)?.[1] === appId));
    return {
      added: unlessMarked([...added, ...confined.added], SET_BY_A_LEAK),
      removed: unlessMarked([...removed, ...confined.removed], CLEARED_BY_A_LEAK),
      inDoubt: unlessMarked(inDoubt, CLEARED_BY_A_LEAK),
      leaks,
    };
  }

  /** A list that replaces "any", or spells out a default, allows nothing new. Its lines would undo a lost revocation. */
  #addedBeyond(copy: readonly string[]): string[] {
    const [before, epochs] = [confinementOf(this.#oldest), epochsIn(copy)];
    const wasAllowed = (line: string): boolean => {
      const [list = '', value] = line.split(' ');
      const allowed = before.get(list);
      return allowed !== undefined && (allowed === null || value === undefined || allowed.includes(value));
    };
    const added = without(without(this.#newest ?? [], this.#oldest), copy);
    return added.filter((line) => !wasAllowed(line) && !isReached(line, epochs));
  }

  /** Where the copy allows any value, it needs the whole list of the newest revision to keep out a revoked one. */
  #confinementsUndoneBy(copy: readonly string[]): Pick<UndoneEdits, 'added' | 'removed'> {
    const [ofCopy, linesOfCopy] = [confinementOf(copy), new Set(copy)];
    const added: string[] = [];
    const removed: string[] = [];
    for (const [list, now] of confinementOf(this.#newest ?? [])) {
      const [ever = [], inCopy] = [this.#everAllowed.get(list), ofCopy.get(list)];
      if (now === null || inCopy === undefined) continue;
      const taken = without(ever ?? inCopy ?? [], now).filter((value) => inCopy?.includes(value) ?? true);
      const linesOf = (values: readonly string[]): string[] => values.map((value) => `${list} ${value}`);
      removed.push(...linesOf(taken));
      if (inCopy !== null || (ever !== null && taken.length === 0)) continue;
      // An empty list has only the line of its name.
      const whole = now.length === 0 && this.#newest?.includes(list) === true ? [list] : linesOf(now);
      added.push(...whole.filter((line) => !linesOfCopy.has(line)));
      const opening = list.replace(/devices$/, 'allowAnyDevice true');
      if (linesOfCopy.has(opening)) removed.push(opening);
    }
    return { added, removed };
  }
}
