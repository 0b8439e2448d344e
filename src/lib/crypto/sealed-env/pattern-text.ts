import { shortQuote } from '../../encoding/printable.ts';
import { FormatError } from '../../errors/format-error.ts';

const MAX_DEPTH = 32;

type Flag = 'i' | 'm' | 's' | 'R' | 'U' | 'u' | 'x';

/** The unread part of a pattern, and the flags that hold there. */
export class PatternText {
  endsInComment = false;
  #rest: string;
  #flags = new Set<string>('u');
  #depth = 0;

  constructor(source: string) {
    this.#rest = source;
  }

  has(flag: Flag): boolean {
    return this.#flags.has(flag);
  }

  /** @param flags such as `i-u` */
  setFlags(flags: string): void {
    const [, on, off = ''] = /^(?!.*(?:(\w).*\1))(?:([imsRUux]*)(?:-([imsRUux]+))?)$/.exec(flags)?.slice(1) ?? [];
    if (on === undefined) throw new FormatError(`has the invalid flags ${shortQuote(flags)}`);
    this.#flags = this.#flags.union(new Set(on)).difference(new Set(off));
  }

  /** Flags that `read` sets end with it. */
  nested<T>(read: () => T): T {
    if (++this.#depth > MAX_DEPTH) throw new FormatError(`is nested deeper than ${MAX_DEPTH} levels`);
    const flags = this.#flags;
    const result = read();
    this.#flags = flags;
    this.#depth--;
    return result;
  }

  isAt(token: RegExp): boolean {
    if (this.has('x')) {
      const ignored = /^(?:\p{White_Space}|#.*\n|(#.*)$)*/u.exec(this.#rest);
      this.#rest = this.#rest.slice(ignored?.[0].length);
      this.endsInComment ||= ignored?.[1] !== undefined;
    }
    return token.test(this.#rest);
  }

  take(token: RegExp): RegExpExecArray | null {
    const found = this.isAt(token) ? token.exec(this.#rest) : null;
    if (found !== null) this.#rest = this.#rest.slice(found[0].length);
    return found;
  }

  invalid(): FormatError {
    return new FormatError(
      this.#rest === '' ? 'lacks a closing bracket' : `has invalid syntax at ${shortQuote(this.#rest)}`,
    );
  }
}
