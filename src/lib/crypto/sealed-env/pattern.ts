import { FormatError } from '../../errors/format-error.ts';
import { type Assertion, readAssertion } from './pattern-assertions.ts';
import { readCharacters } from './pattern-characters.ts';
import { PatternText } from './pattern-text.ts';

// Regular expressions in the syntax of Rust's `regex` crate. Anybody can seal a value, so the work for a match must be
// bounded: JavaScript's engine backtracks, and the crate itself can take seconds for a long value. So JavaScript only tests
// single characters here, and an automaton (Thompson's construction) does the rest.

const MAX_STATES = 20_000;
/** Enough for the longest value with 30 live states. */
const MAX_STEPS = 4_000_000;

interface State {
  /** A character to consume, or a condition on the position. */
  readonly needs?: RegExp | Assertion;
  readonly next: State[];
}

/** Makes the states of a part, in front of those that follow it. */
type Part = (next: State) => State;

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
            : needs === undefined || needs(characters[at - 1] ?? '', character ?? '');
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
  readonly #text: PatternText;
  readonly #groupNames = new Set<string>();
  #states = 0;

  constructor(source: string) {
    this.#text = new PatternText(source);
  }

  whole(): Part {
    const part = this.#alternatives();
    if (!this.#text.isAt(/^$/)) throw this.#text.invalid();
    // Upstream's boot flow puts the pattern into a group, whose closing bracket such a comment would hide.
    if (this.#text.endsInComment) throw new FormatError('ends in a comment');
    return part;
  }

  #alternatives(): Part {
    const text = this.#text;
    const branches: Part[][] = [];
    do {
      const parts: Part[] = [];
      while (text.isAt(/^[^|)]/)) {
        const flags = text.take(/^\(\?([-a-zA-Z]+)\)/)?.[1];
        if (flags === undefined) parts.push(this.#repeated(this.#atom()));
        else text.setFlags(flags);
      }
      branches.push(parts);
    } while (text.take(/^\|/));
    return (next) =>
      this.#state({ next: branches.map((parts) => parts.reduceRight((after, part) => part(after), next)) });
  }

  #repeated(part: Part): Part {
    const found = this.#text.take(/^(?:([*+?])|\{\s*(\d{1,6})\s*(,(?:\s*(\d{1,6})\s*)?)?\})\??/);
    if (found === null) return part;
    const [, sign, from, comma, to] = found;
    const least = Number(from ?? (sign === '+' ? 1 : 0));
    const most = sign === '?' ? 1 : from !== undefined && comma === undefined ? least : Number(to ?? Infinity);
    if (most < least) throw new FormatError(`has the empty range ${found[0]}`);
    return this.#text.nested(() =>
      this.#repeated((next) => {
        let first = this.#state({ next: [next] });
        if (most === Infinity) first.next.push(part(first));
        else for (let count = least; count < most; count++) first = this.#state({ next: [part(first), next] });
        for (let count = 0; count < least; count++) first = part(first);
        return first;
      }),
    );
  }

  #atom(): Part {
    const text = this.#text;
    const opening = text.take(/^\((?:\?([-a-zA-Z]*):|\?P?<([\p{Alphabetic}_][\p{Alphabetic}\p{N}_.[\]]*)>|(?!\?))/u);
    if (opening === null) {
      const needs = readAssertion(text) ?? readCharacters(text);
      return (next) => this.#state({ needs, next: [next] });
    }
    const [, flags = '', name] = opening;
    if (name !== undefined && this.#groupNames.has(name)) throw new FormatError(`has two groups named ${name}`);
    if (name !== undefined) this.#groupNames.add(name);
    return text.nested(() => {
      if (flags !== '') text.setFlags(flags);
      const group = this.#alternatives();
      if (!text.take(/^\)/)) throw text.invalid();
      return group;
    });
  }

  #state(state: State): State {
    this.#states += state.next.length;
    if (this.#states > MAX_STATES) throw new FormatError('repeats too much');
    return state;
  }
}
