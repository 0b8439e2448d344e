import { ARGUMENTS, type Command, namesIn, readShell, type Word } from '../shell.ts';
import { Groups } from './application.ts';
import { callOf, INTERPRETER, nameOf, STARTS_NOTHING } from './shell-programs.ts';
import { anyOf, CHOOSES_PEERS, LOADS_CODE, namesPeer } from './special-variables.ts';

// In a shell, a value is harmless as a quoted argument of a fixed program that does not run its arguments. Every other use
// is reported.

/** The effect of a variable's value. */
export interface Effect {
  /** This clause follows the name of the variable in a message. */
  readonly clause: string;
  /** The value chooses code, whichever program gets it. */
  readonly isCode: boolean;
}

const RUNS: Effect = { clause: 'which a shell runs as a command', isCode: true };
const SPLITS: Effect = { clause: 'which a shell expands without quotes', isCode: false };
const FILE: Effect = { clause: 'which a shell uses as a file or its content', isCode: false };

const EVALUATES = anyOf(String.raw`eval source \. trap alias let set su runuser ssh watch xargs find sed [gm]?awk`);
/** More words cannot steer these. */
const NEEDS_NO_QUOTES = anyOf(String.raw`echo case \[\[`);
const MAX_DEPTH = 4;
const MAX_READ = 16;
const MAX_LOOK_AHEAD = 64;

/** The variables that steer some shell commands, each with a clause that says how. */
export class ShellUses {
  readonly #effects = new Map<string, Effect>();
  /** For each variable that is assigned, those that its value comes from. */
  readonly #sources = new Groups();
  readonly #functions = new Set<string>();

  addScript(script: string, depth = 0): this {
    if (!script.includes('$') || depth > MAX_DEPTH) return this;
    for (const [name] of script.matchAll(/(?<=\bfunction )\w+|\b\w+(?= ?\(\))/g)) this.#functions.add(name);
    for (const list of readShell(script)) {
      let feedsCode = false;
      for (const command of list.toReversed()) {
        feedsCode &&= command.isPiped;
        if (feedsCode) this.#note(command.words, RUNS);
        feedsCode = this.#addCommand(command, depth) || feedsCode;
      }
    }
    return this;
  }

  effects(): ReadonlyMap<string, Effect> {
    const effects = new Map(this.#effects);
    for (const [name, effect] of effects)
      for (const source of this.#sources.get(name) ?? []) {
        const known = effects.get(source);
        if (known !== undefined && (known.isCode || !effect.isCode)) continue;
        // The entry moves to the end, so that the loop also passes the graver effect on to its sources.
        effects.delete(source);
        effects.set(source, effect);
      }
    return effects;
  }

  /** @returns whether the command runs its input */
  #addCommand({ words, files }: Command, depth: number): boolean {
    const [first, ...operands] = this.#fromProgram(words);
    const program = nameOf(first);
    const code = EVALUATES.test(program) ? operands : codeAmong(first === undefined ? [] : [first, ...operands]);
    this.#note([...(first === undefined ? [] : [first]), ...(code ?? [])], RUNS);
    if (code !== null) for (const { text } of [...code, ...files]) this.addScript(text, depth + 1);
    this.#note(files, FILE);
    if (program === '[[' && operands.some(({ text }) => /^-(eq|ne|[lg][te]|v)$/.test(text))) this.#note(operands, RUNS);
    for (const assigned of this.#assignedBy(program, operands))
      for (const name of namesIn(operands)) this.#sources.add(assigned, name);
    if (!NEEDS_NO_QUOTES.test(program))
      for (const { name, isQuoted } of operands.flatMap(({ variables }) => variables))
        if (!isQuoted && !this.#effects.has(name)) this.#effects.set(name, SPLITS);
    return code?.length === operands.length && !/^(sed|.?awk)$/.test(program);
  }

  /** The variables that get the values of a command's operands. */
  #assignedBy(program: string, operands: readonly Word[]): readonly string[] {
    if (program === 'for') return [nameOf(operands[0])];
    if (program === 'read') return operands.slice(0, MAX_READ).map(nameOf);
    return this.#functions.has(program) ? [ARGUMENTS] : [];
  }

  /** Notes the assignments before a program, and gives the program with its operands. */
  #fromProgram(words: readonly Word[]): readonly Word[] {
    const { assignments, call } = callOf(words);
    for (const { name, word, isArgument } of assignments) {
      for (const source of namesIn([word])) this.#sources.add(name, source);
      if (LOADS_CODE.test(name) || CHOOSES_PEERS.test(name) || namesPeer(name))
        this.#note([word], { clause: `which a shell puts into ${name}`, isCode: LOADS_CODE.test(name) });
      else if ((isArgument || word.isSplit === true) && word.variables.some(({ isQuoted }) => !isQuoted))
        this.#note([word], SPLITS);
    }
    return call;
  }

  #note(words: readonly Word[], effect: Effect): void {
    for (const name of namesIn(words)) if (this.#effects.get(name)?.isCode !== true) this.#effects.set(name, effect);
  }
}

const SCRIPT = /\.(py|[cm]?[jt]s|sh|rb|pl|php|jar)$/;
/** Node.js has these options besides those that it takes from `NODE_OPTIONS`. */
const OF_NODE = /^--(eval|print|check|run|test.*|env-file.*|harmony.*|stack-size|expose.gc)$/;

/** True for the subcommand in `reth node --chain …`: Node.js would refuse that option, and no script follows. */
function isOtherNode(words: readonly Word[], at: number): boolean {
  if (at === 0 || words[at]?.text !== 'node' || words[at - 1]?.text === '--') return false;
  const option = /^--[\w.-]+(?==|$)/.exec(words[at + 1]?.text ?? '')?.[0];
  if (option === undefined || OF_NODE.test(option) || process.allowedNodeEnvironmentFlags.has(option)) return false;
  return !words.slice(at, at + MAX_LOOK_AHEAD).some(({ text }) => SCRIPT.test(text));
}

/** The words that choose the code of an interpreter, which any program may start. null without an interpreter. */
function codeAmong(words: readonly Word[]): readonly Word[] | null {
  const start = words.findIndex((word, at) => INTERPRETER.test(nameOf(word)) && !isOtherNode(words, at));
  if (start === -1 || STARTS_NOTHING.test(nameOf(words[0]))) return null;
  const rest = words.slice(start + 1);
  // A word after an option may be its value, unless it looks like a script.
  const script = rest.findIndex(
    ({ text }, at) =>
      /^[\w./][\w./-]*$/.test(text) && (SCRIPT.test(text) || !/^-(?!m$)/.test(rest[at - 1]?.text ?? '')),
  );
  const code = script === -1 ? rest : rest.slice(0, script);
  return code.some(({ text }) => /^-[a-z]*c$/.test(text)) ? rest : code;
}
