import { isDeepStrictEqual } from 'node:util';

interface Known<Rules> {
  readonly json: unknown;
  readonly rules: Rules;
}

/** @param read returns the rules of the entry, or a text that describes its problem */
type Remembered<Rules> = (id: string, json: unknown, read: () => Rules | string) => Rules | string;

/**
 * Keeps the well-formed entries of the last policy that was read. The next policy mostly has the same ones, and gets the
 * same objects for them. Whoever changes an entry must replace its JSON object, and must not modify that.
 */
export class EntryMemory<Rules extends object> {
  #known = new Map<string, Known<Rules>>();

  /** Begins the next policy, after which the last one is forgotten. */
  next(): Remembered<Rules> {
    const [last, present] = [this.#known, new Map<string, Known<Rules>>()];
    this.#known = present;
    return (id, json, read) => {
      const known = last.get(id);
      const rules = known !== undefined && isDeepStrictEqual(known.json, json) ? known.rules : read();
      if (typeof rules !== 'string') present.set(id, { json, rules });
      return rules;
    };
  }
}
