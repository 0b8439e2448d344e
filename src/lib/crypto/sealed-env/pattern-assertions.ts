// The parts of a pattern that match a position.
import { wordCharacter } from './pattern-characters.ts';
import type { PatternText } from './pattern-text.ts';

/** Takes the characters before and after the position; "" at an end of the value. */
export type Assertion = (before: string, after: string) => boolean;

const BOUNDARIES: Readonly<Record<string, (isInWord: boolean, willBeInWord: boolean) => boolean>> = {
  b: (was, will) => was !== will,
  B: (was, will) => was === will,
  '<': (was, will) => !was && will,
  '>': (was, will) => was && !will,
  'b{start}': (was, will) => !was && will,
  'b{end}': (was, will) => was && !will,
  'b{start-half}': (was) => !was,
  'b{end-half}': (_was, will) => !will,
};

export function readAssertion(text: PatternText): Assertion | null {
  const boundary = BOUNDARIES[text.take(/^\\(b\{(?:start|end)(?:-half)?\}|[bB<>])/)?.[1] ?? ''];
  if (boundary !== undefined) {
    const word = wordCharacter(text);
    return (before, after) => boundary(word.test(before), word.test(after));
  }
  if (text.take(/^\\A/)) return (before) => before === '';
  if (text.take(/^\\z/)) return (_before, after) => after === '';
  const anchor = text.take(/^[$^]/)?.[0];
  if (anchor === undefined) return null;
  const lineEnds = text.has('m') ? ['', '\n', ...(text.has('R') ? ['\r'] : [])] : [''];
  const isCrLf = text.has('R');
  return (before, after) =>
    lineEnds.includes(anchor === '^' ? before : after) && !(isCrLf && before === '\r' && after === '\n');
}
