import { existsSync, globSync, readFileSync } from 'node:fs';
import { basename, dirname, join } from 'node:path';
import { fileURLToPath } from 'node:url';
import type { Command } from 'commander';
import { describe, expect, it } from 'vitest';
import { SUITES } from '../../scripts/suites.ts';
import { createProgram } from '../../src/cli/program.ts';
import { type Block, blocksOf, examplesOf, isFollowed } from '../support/page.ts';

const root = fileURLToPath(new URL('../../', import.meta.url));
const PAGES = globSync(['docs/api.md', 'docs/{guides,reference}/*.md', 'examples/*/README.md'], { cwd: root });
const { scripts } = JSON.parse(readFileSync(join(root, 'package.json'), 'utf8')) as { scripts: object };
const MACHINE_TESTS = globSync('test/{cloud,machine,support/cloud-guide,support/machine}/*.ts', { cwd: root })
  .map((path) => readFileSync(join(root, path), 'utf8'))
  .join('');
const commandsOf = (page: string, isWanted: (block: Block) => boolean): readonly string[] =>
  blocksOf(page)
    .filter((block) => block.language === 'console' && isWanted(block))
    .flatMap((block) => examplesOf(block).map(({ command }) => command));

/** What commander says about the words of a `dstack` command, or null. */
function mistake(words: readonly string[]): string | null {
  let command: Command = createProgram();
  for (const word of words) {
    // Another program's words follow.
    if (word === '--') break;
    const next = command.commands.find((one) => one.name() === word);
    if (next !== undefined) command = next;
    else if (word.startsWith('--') && !command.options.some(({ long }) => long === word))
      return `${command.name()} has no ${word}`;
  }
  return command.commands.length > 0 && command.name() === 'dstack' ? `no command: ${words.join(' ')}` : null;
}

describe.each(PAGES)('%s', (page) => {
  const name = basename(page) === 'README.md' ? basename(dirname(page)) : basename(page, '.md');

  it('has its commands in blocks that a test can find', () => {
    const others = blocksOf(page).filter(({ language }) => ['', 'sh', 'bash', 'shell'].includes(language));
    expect(others.filter(({ text }) => /^(\$|npm|npx|node|dstack|curl|git) /m.test(text))).toEqual([]);
  });

  it('has a test if it has commands to run', () => {
    const isRun = [`test/docs/${name}.test.ts`, `test/interop/${name}/guide.test.ts`].some((test) =>
      existsSync(join(root, test)),
    );
    expect(commandsOf(page, isFollowed).length === 0 || isRun).toBe(true);
    const onMachines = commandsOf(page, ({ mark }) => mark === 'machine');
    expect(onMachines.length === 0 || MACHINE_TESTS.includes(`'${page}'`)).toBe(true);
  });

  it("saves one certificate only from a KMS's unauthenticated GetMeta, since the check of its key reads no more", () => {
    const saving = commandsOf(page, () => true).filter((command) => /GetMeta[^]*\.ca_cert/.test(command));
    expect(saving.filter((command) => !/\| openssl x509 > \S+( \\\n +&&|$)/.test(command))).toEqual([]);
  });

  it('marks its commands only in ways that a test knows', () => {
    const known = ['', 'stays', 'machine', 'elsewhere', ...Object.keys(SUITES).map((suite) => `by suite ${suite}`)];
    expect(commandsOf(page, ({ mark }) => !known.includes(mark))).toEqual([]);
  });

  it('names commands and options that exist, also where they are not run', () => {
    const named = commandsOf(page, (block) => !isFollowed(block)).flatMap((command) => [
      ...command.matchAll(/(?<![\w/.-])dstack ([^|>)&]*)/g),
    ]);
    expect(named.map(([, words = '']) => mistake(words.trim().split(/\s+/))).filter(Boolean)).toEqual([]);
    const run = [...readFileSync(join(root, page), 'utf8').matchAll(/npm run ([\w:]+)/g)].map(([, script]) => script);
    expect(run.filter((script = '') => !(script in scripts))).toEqual([]);
  });
});
