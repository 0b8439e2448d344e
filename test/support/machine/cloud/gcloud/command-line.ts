// Reads a command line of `gcloud`, and writes its answer.
import { stringify } from 'yaml';
import { PROJECT_ID } from '../resources.ts';

export interface Command {
  /** Its words, then `<operand>` if it has one, then its flags. A flag that takes a value ends in `=`. */
  readonly usage: string;
  readonly run: (operand: string, flags: Flags) => unknown;
}

/** An error of Google's API that the lists of instances and addresses turn into a warning. */
export class PartialList extends Error {
  readonly found: readonly unknown[];

  constructor(reason: string, found: readonly unknown[]) {
    super(reason);
    this.found = found;
  }
}

export interface Ending {
  readonly status: number;
  readonly stdout: string;
  readonly stderr: string;
}

const EVERYWHERE = ['--project=', '--format=', '--quiet'];

export class Flags {
  readonly #values = new Map<string, string[]>();

  add(name: string, value: string): void {
    this.#values.set(name, [...this.repeated(name), value]);
  }

  repeated(name: string): readonly string[] {
    return this.#values.get(name) ?? [];
  }

  optional(name: string): string | undefined {
    return this.repeated(name).at(-1);
  }

  required(name: string): string {
    const value = this.optional(name);
    if (value === undefined) throw new Error(`the flag --${name} is required`);
    return value;
  }

  list(name: string): readonly string[] | undefined {
    return this.optional(name)?.split(',');
  }
}

const nameOf = ({ usage }: Command): string => usage.replace(/ [-<].*/s, '');

function parse(command: Command, words: string[]): { readonly operand: string; readonly flags: Flags } {
  const known = [...command.usage.split(/\s+/), ...EVERYWHERE];
  const [flags, operands] = [new Flags(), [] as string[]];
  for (let word = words.shift(); word !== undefined; word = words.shift()) {
    const [, name, attached] = /^--([^=]+)(?:=(.*))?$/s.exec(word) ?? [];
    if (!word.startsWith('-')) operands.push(word);
    else if (known.includes(`--${name}`) && attached === undefined) flags.add(String(name), '');
    else if (known.includes(`--${name}=`)) {
      const value = attached ?? words.shift();
      if (value === undefined || value.startsWith('--')) throw new Error(`the flag --${name} needs a value`);
      flags.add(String(name), value);
    } else throw new Error(`unrecognized arguments: ${word}`);
  }
  const wanted = Number(command.usage.includes('<'));
  if (operands.length !== wanted) throw new Error(`expected ${wanted} operands, and got ${operands.length}`);
  return { operand: operands[0] ?? '', flags };
}

/** Chosen before the command runs, so that an unknown format changes nothing. */
function printer(format?: string): (answer: unknown) => string {
  if (format === 'json') return (answer) => `${JSON.stringify(answer ?? [], null, 2)}\n`;
  if (format === undefined) return (answer) => (typeof answer === 'object' ? stringify(answer) : String(answer ?? ''));
  const path = /^value\(([\w.]+)\)$/.exec(format)?.[1]?.split('.');
  if (path === undefined) throw new Error(`this stand-in has no format ${format}`);
  const valueOf = (resource: unknown): unknown =>
    path.reduce((value, key) => (value as Record<string, unknown> | undefined)?.[key], resource);
  const lineOf = (resource: unknown): string => `${[valueOf(resource) ?? []].flat().join(';')}\n`;
  return (answer) => [answer ?? []].flat().map(lineOf).join('');
}

/** The user's default project is the only one. */
export async function runProgram(
  commands: readonly Command[],
  words: readonly string[],
  env: Readonly<Record<string, string | undefined>> = {},
): Promise<Ending> {
  const command = commands.find((one) =>
    nameOf(one)
      .split(' ')
      .every((word, at) => word === words[at]),
  );
  const failure = (text: string): Ending => ({ status: 1, stdout: '', stderr: `ERROR: ${text}\n` });
  if (command === undefined) return failure(`(gcloud) Invalid choice: ${words.join(' ')}`);
  const path = nameOf(command).split(' ');
  let print = printer();
  try {
    const { operand, flags } = parse(command, words.slice(path.length));
    const project = flags.optional('project') ?? PROJECT_ID;
    if (project !== PROJECT_ID) throw new Error(`The project '${project}' was not found`);
    print = printer(flags.optional('format'));
    return { status: 0, stdout: print(await command.run(operand, flags)), stderr: '' };
  } catch (error) {
    const { message } = error as Error;
    if (error instanceof PartialList && env['CLOUDSDK_COMPUTE_ALLOW_PARTIAL_ERROR']?.toLowerCase() !== 'false')
      return {
        status: 0,
        stdout: print(error.found),
        stderr: `WARNING: Some requests did not succeed.\n - ${message}\n`,
      };
    // A list has printed its brackets by then.
    return { ...failure(`(gcloud.${path.join('.')}) ${message}`), stdout: path.at(-1) === 'list' ? print([]) : '' };
  }
}

/** @returns the standard output. @throws Error if the command fails */
export async function runCommand(commands: readonly Command[], words: readonly string[]): Promise<string> {
  const { status, stdout, stderr } = await runProgram(commands, words);
  if (status !== 0) throw new Error(stderr.slice('ERROR: '.length).trimEnd());
  return stdout;
}
