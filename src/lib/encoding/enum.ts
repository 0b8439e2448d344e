import { FormatError } from '../errors/format-error.ts';

/**
 * One word of a list, spelt exactly.
 * @throws FormatError showing the list, and the word that differs only in case or punctuation
 */
export function readEnum<const T extends string>(value: unknown, words: readonly T[]): T {
  const word = words.find((each) => each === value);
  if (word !== undefined) return word;
  const meant = typeof value === 'string' ? words.find((each) => folded(each) === folded(value)) : undefined;
  throw new FormatError(`must be one of ${words.join(', ')}${meant === undefined ? '' : ` (did you mean ${meant}?)`}`);
}

function folded(word: string): string {
  return word.toLowerCase().replace(/[\s_-]/g, '');
}
