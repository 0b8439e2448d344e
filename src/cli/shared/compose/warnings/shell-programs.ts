// Finds the program that a shell command starts.
import { posix } from 'node:path';
import type { Word } from '../shell.ts';
import { anyOf } from './special-variables.ts';

const KEYWORD = anyOf(String.raw`if then elif else while until do time ! \{`);
/** They start the program that follows their options. */
const WRAPPER = anyOf('exec command builtin env nohup nice setsid sudo tini dumb-init busybox');
/** The same, after one operand. */
const WRAPPER_WITH_OPERAND = anyOf('gosu su-exec timeout chroot flock');
const DECLARATION = anyOf('export local readonly declare');

/** These start no program, whatever their arguments are called. */
export const STARTS_NOTHING = anyOf(
  String.raw`echo printf rm cp mv ln cat ls chmod chown mkdir test \[\[? grep which for`,
);

export const SHELL = anyOf('(ba|da|a|k|z)?sh');
/** The words before the name of their script choose the code. */
export const INTERPRETER = anyOf(
  String.raw`(ba|da|a|k|z)?sh python[\d.]* node(js)? npx deno bun perl ruby php lua java`,
);

export interface Assignment {
  readonly name: string;
  readonly word: Word;
  /** A wrapper such as `env` gets it as an argument, so the shell splits it. */
  readonly isArgument: boolean;
}

export const nameOf = (word: Word | undefined): string => posix.basename(word?.text ?? '');

/** Skips keywords, assignments and wrappers. `call` is the program with its operands. */
export function callOf(words: readonly Word[]): { assignments: Assignment[]; call: readonly Word[] } {
  const assignments: Assignment[] = [];
  let [operands, isArgument] = [0, false];
  for (const [at, word] of words.entries()) {
    const [name, assigned] = [nameOf(word), /^(\w+)\+?=/.exec(word.text)?.[1]];
    if (assigned !== undefined) assignments.push({ name: assigned, word, isArgument });
    else if (word.variables.length > 0) return { assignments, call: words.slice(at) };
    else if (WRAPPER_WITH_OPERAND.test(name)) [operands, isArgument] = [1, true];
    else if (WRAPPER.test(name)) isArgument = true;
    // Such options of a wrapper take a value.
    else if (/^-[ugnska]$/.test(name)) operands++;
    else if (!KEYWORD.test(name) && !DECLARATION.test(name) && !word.text.startsWith('-') && operands-- === 0)
      return { assignments, call: words.slice(at) };
  }
  return { assignments, call: [] };
}
