import { shortQuote } from '../../encoding/printable.js';
import { FormatError } from '../../errors/format-error.js';

// Regular expressions as Rust's `regex` crate reads them, as far as docs/reference/application-settings.md lists its syntax.
// Anybody can seal a value, and JavaScript's engine backtracks. So it only tests single characters here, and an
// automaton (Thompson's construction) does the rest.

const MAX_DEPTH = 32;
const MAX_STATES = 20_000;
/** Enough for the longest value with 30 live states. */
const MAX_STEPS = 4_000_000;

interface State {
  /** A character to consume, or an end of the value to stand at. */
  readonly needs?: RegExp | 'start' | 'end';
  readonly next: State[];
}

/** Makes the states of a part, in front of those that follow it. */
type Part = (next: State) => State;

/** Unlike in JavaScript, these cover all of Unicode. */
const CLASSES: Readonly<Record<string, string>> = {
  d: String.raw`\p{Nd}`,
  s: String.raw`\p{White_Space}`,
  w: String.raw`\p{Alphabetic}\p{M}\p{Nd}\p{Pc}\p{Join_Control}`,
};
const CONTROLS: Readonly<Record<string, string>> = { n: '\n', r: '\r', t: '\t' };

/**
 * @returns whether a whole value matches; null if that takes too long to find out
 * @throws FormatError
 */
export function compilePattern(source: string): (value: string) => boolean | null {
  const accepted: State = { next: [] };
  const start = new PatternReader(source).whole()(accepted);
  return (value) => {
    const characters = Array.from(value);
    let [live, steps] = [new Set([start]), 0];
    for (let at = 0; ; at++) {
      const [character, following] = [characters[at], new Set<State>()];
      for (const { needs, next } of live) {
        const passes =
          needs instanceof RegExp
            ? character !== undefined && needs.test(character)
            : needs === undefined || at === (needs === 'start' ? 0 : characters.length);
        if (passes) for (const state of next) (needs instanceof RegExp ? following : live).add(state);
        steps += next.length;
      }
      if (character === undefined) return live.has(accepted);
      if (following.size === 0) return false;
      if (steps > MAX_STEPS) return null;
      live = following;
    }
  };
}

class PatternReader {
  #rest: string;
  #states = 0;
  readonly #flags: string;

  constructor(source: string) {
    this.#rest = source;
    this.#flags = this.#take(/^\(\?(is?|si?)\)/)?.[1] ?? '';
  }

  whole(): Part {
    const part = this.#alternatives(0);
    if (this.#rest !== '') throw this.#unsupported();
    return part;
  }

  #alternatives(depth: number): Part {
    if (depth > MAX_DEPTH) throw new FormatError(`has groups nested deeper than ${MAX_DEPTH} levels`);
    const branches: Part[][] = [];
    do {
      const parts: Part[] = [];
      while (/^[^|)]/.test(this.#rest)) parts.push(this.#repeated(this.#atom(depth)));
      branches.push(parts);
    } while (this.#take(/^\|/));
    return (next) =>
      this.#state({ next: branches.map((parts) => parts.reduceRight((after, part) => part(after), next)) });
  }

  #repeated(part: Part): Part {
    const found = this.#take(/^(?:([*+?])|\{(\d{1,6})(,(\d{0,6}))?\})\??/);
    if (found === null) return part;
    const [, sign, from, comma, to] = found;
    const least = Number(from ?? (sign === '+' ? 1 : 0));
    const most = sign === '?' ? 1 : from !== undefined && comma === undefined ? least : Number(to || Infinity);
    if (most < least) throw new FormatError(`has the empty range ${found[0]}`);
    return (next) => {
      let first = this.#state({ next: [next] });
      if (most === Infinity) first.next.push(part(first));
      else for (let count = least; count < most; count++) first = this.#state({ next: [part(first), next] });
      for (let count = 0; count < least; count++) first = part(first);
      return first;
    };
  }

  #atom(depth: number): Part {
    if (this.#take(/^\((\?:|(?!\?))/)) {
      const group = this.#alternatives(depth + 1);
      if (!this.#take(/^\)/)) throw this.#unsupported();
      return group;
    }
    const needs = this.#take(/^(\^|\\A)/)
      ? 'start'
      : this.#take(/^(\$|\\z)/)
        ? 'end'
        : new RegExp(this.#characters(), this.#flags.includes('i') ? 'vi' : 'v');
    return (next) => this.#state({ needs, next: [next] });
  }

  /** What stands for one character, in JavaScript's syntax. */
  #characters(): string {
    if (this.#take(/^\./)) return this.#flags.includes('s') ? String.raw`\p{Any}` : String.raw`[^\n]`;
    let set = this.#take(/^\[\^?/)?.[0];
    if (set === undefined) return this.#class() ?? escaped(this.#literal(/^[^\\(*+?{]/u));
    // A nested class, or one of these pairs, is an operation on sets.
    const member = /^(?!&&|--|~~)[^\\[\]]/u;
    do {
      const named = this.#class();
      if (named === null) {
        const first = this.#literal(member);
        const last = this.#take(/^-(?![\]-])/) ? this.#literal(member) : first;
        if (last < first) throw new FormatError('has an empty range of characters');
        set += `${escaped(first)}-${escaped(last)}`;
      } else if (/^-(?!\])/.test(this.#rest)) throw this.#unsupported();
      else set += named;
    } while (!this.#take(/^\]/));
    return `${set}]`;
  }

  #class(): string | null {
    const letter = this.#take(/^\\([dsw])/i)?.[1];
    if (letter === undefined) return null;
    return `[${letter in CLASSES ? '' : '^'}${CLASSES[letter.toLowerCase()]}]`;
  }

  /** @param plain the characters that stand for themselves here */
  #literal(plain: RegExp): number {
    const digits = this.#take(/^\\x([\dA-Fa-f]{2})/)?.[1];
    if (digits !== undefined) return Number.parseInt(digits, 16);
    // `\<` and `\>` are the ends of a word.
    const quoted = this.#take(/^\\([nrt -/:;=?@[-`{-~])/)?.[1];
    const code = (quoted === undefined ? this.#take(plain)?.[0] : (CONTROLS[quoted] ?? quoted))?.codePointAt(0);
    if (code === undefined) throw this.#unsupported();
    return code;
  }

  #state(state: State): State {
    this.#states += state.next.length;
    if (this.#states > MAX_STATES) throw new FormatError('repeats too much');
    return state;
  }

  #take(token: RegExp): RegExpExecArray | null {
    const found = token.exec(this.#rest);
    if (found !== null) this.#rest = this.#rest.slice(found[0].length);
    return found;
  }

  #unsupported(): FormatError {
    return new FormatError(
      this.#rest === '' ? 'lacks a closing bracket' : `has syntax that is not supported at ${shortQuote(this.#rest)}`,
    );
  }
}

const escaped = (code: number): string => `\\u{${code.toString(16)}}`;
