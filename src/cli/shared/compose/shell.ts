// Splits a shell script into commands and words, as far as it takes to see where variables are expanded. It refuses nothing.

export interface Word {
  /** Without quotes, and with NUL in place of each expansion. */
  text: string;
  readonly variables: { readonly name: string; readonly isQuoted: boolean }[];
  /** These commands make a part of it, as in `$(…)`. */
  substitutions?: Command[][];
  /** The word assigns an array, in which a value without quotes becomes several elements. */
  isSplit?: boolean;
  /** The word is the target of this operator, such as `>>`. */
  redirection?: string;
}

export interface Command {
  readonly words: Word[];
  /** The targets of its redirections, and its here-documents. */
  readonly files: Word[];
  /** Its output goes to the next command. */
  isPiped: boolean;
}

/** Stands for `$1`, `$@` and their like. */
export const ARGUMENTS = '@';
const MAX_DEPTH = 16;

/** One list for the script, and one for each command substitution in it. */
export function readShell(script: string): Command[][] {
  const reader = new ShellReader(script);
  reader.commands(null, 0);
  return reader.lists;
}

/** As Compose splits a command that is one text: it removes quotes, and expands nothing. */
export function splitArguments(command: string): string[] {
  const words = [''];
  let quote = '';
  for (let at = 0; at < command.length; at++) {
    const character = command.charAt(at);
    if (character === quote) quote = '';
    else if (quote === '' && /['"]/.test(character)) quote = character;
    else if (quote === '' && /\s/.test(character)) words.push('');
    else words.push(words.pop() + (character === '\\' && quote !== "'" ? command.charAt(++at) : character));
  }
  return words;
}

/** Gives the command for arguments that no shell reads. */
export const literalCommand = (texts: readonly string[]): Command => ({
  words: texts.map((text) => ({ text, variables: [] })),
  files: [],
  isPiped: false,
});

export const namesIn = (words: readonly Word[]): string[] =>
  words.flatMap(({ variables }) => variables.map(({ name }) => name));

const variablesOf = (text: string, isQuoted: boolean): Word['variables'] =>
  Array.from(text.matchAll(/\$\{?!?([A-Za-z_]\w*)/g), ([, name = '']) => ({ name, isQuoted }));

class ShellReader {
  readonly lists: Command[][] = [];
  readonly #script: string;
  #at = 0;

  constructor(script: string) {
    this.#script = script;
  }

  /** @param end closes the substitution that is being read */
  commands(end: ')' | '`' | null, depth: number): Command[] {
    let command: Command = { words: [], files: [], isPiped: false };
    const list = [command];
    const documents: [Command, delimiter: string, expands: boolean][] = [];
    this.lists.push(list);
    while (this.#at < this.#script.length && this.#script[this.#at] !== end) {
      if (this.#take(/[ \t]+|\\\n|#.*/y)) continue;
      const redirection = this.#take(/[\d&]?(<<[<-]?|[<>][>&|]?)(?!\()[ \t]*/y)?.[1];
      if (redirection !== undefined) {
        const expands = !/['"\\]/.test(this.#script[this.#at] ?? '');
        const word = this.#word(end, depth);
        if (/^<<-?$/.test(redirection)) documents.push([command, word.text, expands]);
        else (redirection === '<<<' ? command.words : command.files).push({ ...word, redirection });
        continue;
      }
      const operator = this.#take(/&&|\|[|&]?|[;&)\n]|\((?!\()/y)?.[0];
      if (operator === undefined) command.words.push(this.#word(end, depth));
      else if (command.words.length > 0 && !isOpenTest(command)) {
        command.isPiped = /^\|&?$/.test(operator);
        list.push((command = { words: [], files: [], isPiped: false }));
      }
      if (operator !== '\n') continue;
      for (const [owner, delimiter, expands] of documents.splice(0)) {
        const text = this.#linesUntil(delimiter);
        owner.files.push({ text, variables: expands ? variablesOf(text, true) : [] });
      }
    }
    this.#at++;
    return list;
  }

  #word(end: string | null, depth: number): Word {
    const word: Word = { text: '', variables: [] };
    let isQuoted = false;
    while (this.#at < this.#script.length && (isQuoted || this.#script[this.#at] !== end)) {
      const variables = this.#expansion(word, isQuoted, depth);
      if (variables !== null) {
        for (const variable of variables) word.variables.push(variable);
        word.text += '\0';
      } else if (this.#take(/"/y)) isQuoted = !isQuoted;
      else if (!isQuoted && depth < MAX_DEPTH && this.#script[this.#at] === '(' && /^\w+\+?=$/.test(word.text))
        this.#array(word, depth + 1);
      else {
        const found = this.#take(isQuoted ? /\\([$`"\\])|./sy : /\\(.)|'([^']*)'?|[^ \t\n;&|()<>]/sy);
        if (found === null) break;
        word.text += found[1] ?? found[2] ?? found[0];
      }
    }
    return word;
  }

  /** Reads the `(…)` of an assignment, whose words are values and no command. */
  #array(assignment: Word, depth: number): void {
    this.#at++;
    while (this.#at < this.#script.length && !this.#take(/\)/y)) {
      if (this.#take(/[\s;&|(]+|[<>](?!\()|\\\n|#.*/y)) continue;
      const { text, variables, substitutions } = this.#word(')', depth);
      // An index evaluates a value.
      if (text.startsWith('[')) this.#evaluates(variables.map(({ name }) => name).join(' '));
      assignment.text += `${text} `;
      for (const variable of variables) assignment.variables.push(variable);
      for (const list of substitutions ?? []) (assignment.substitutions ??= []).push(list);
      if (variables.some(({ isQuoted }) => !isQuoted)) assignment.isSplit = true;
    }
  }

  /** The variables that the expansion at this place depends on; null if there is none here. */
  #expansion(word: Word, isQuoted: boolean, depth: number): Word['variables'] | null {
    // Arithmetic evaluates a value, whatever quotes are around it.
    const sum = this.#take(isQuoted ? /\$\(\([^)]*\){0,2}/y : /\$?\(\([^)]*\){0,2}/y)?.[0];
    if (sum !== undefined) {
      this.#evaluates(sum);
      return [];
    }
    const opening = this.#take(isQuoted ? /\$\(|`/y : /[$<>]\(|`/y)?.[0];
    if (opening !== undefined) {
      if (depth === MAX_DEPTH) return variablesOf(this.#take(/.*/sy)?.[0] ?? '', false);
      const inner = this.commands(opening === '`' ? '`' : ')', depth + 1);
      (word.substitutions ??= []).push(inner);
      if (printsHash(inner)) return [];
      return namesIn(inner.flatMap(({ words }) => words)).map((name) => ({ name, isQuoted }));
    }
    const parameter = this.#take(/\$(?:\{[^}]*\}?|\w+|[$@*#?!])/y)?.[0];
    if (parameter === undefined) return null;
    if (/^\$\{?[1-9@*]/.test(parameter)) return [{ name: ARGUMENTS, isQuoted }, ...variablesOf(parameter, isQuoted)];
    // Indirection, an index and an offset evaluate a value too.
    const evaluated = /^\$\{(?:!|\w+(?:\[|:(?![-=?+])))(.*)/s.exec(parameter)?.[1];
    if (evaluated !== undefined) this.#evaluates(evaluated);
    return variablesOf(parameter, isQuoted);
  }

  #evaluates(expression: string): void {
    const variables = Array.from(expression.matchAll(/\w+/g), ([name]) => ({ name, isQuoted: true }));
    this.lists.push([{ words: [{ text: '\0', variables }], files: [], isPiped: false }]);
  }

  #linesUntil(delimiter: string): string {
    const start = this.#at;
    while (this.#at < this.#script.length) if (this.#take(/[^\n]*\n?/y)?.[0].trim() === delimiter) break;
    return this.#script.slice(start, this.#at);
  }

  #take(token: RegExp): RegExpExecArray | null {
    token.lastIndex = this.#at;
    const found = token.exec(this.#script);
    if (found !== null) this.#at = token.lastIndex;
    return found;
  }
}

/** A password's hash has none of the password's text. */
const printsHash = (list: readonly Command[]): boolean =>
  list.length === 1 && list[0]?.words[0]?.text === 'openssl' && list[0].words[1]?.text === 'passwd';

/** Between `[[` and `]]`, operators do not end the command. */
const isOpenTest = ({ words }: Command): boolean =>
  words.slice(0, 3).some(({ text }) => text === '[[') && words.at(-1)?.text !== ']]';
