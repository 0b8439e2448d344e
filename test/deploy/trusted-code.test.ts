import { execFile } from 'node:child_process';
import { readdirSync, readFileSync } from 'node:fs';
import { basename, join } from 'node:path';
import { promisify } from 'node:util';
import { beforeAll, describe, expect, it } from 'vitest';
import { withReadingList } from '../../scripts/reading-list.ts';
import { requireProgram } from '../support/require-program.ts';

interface Count {
  readonly name: string;
  readonly lines: number;
  readonly simulatorLines: number;
  readonly packages: readonly string[];
  readonly files: readonly string[];
}

const ROOT = join(import.meta.dirname, '../..');
const REMEDY = 'if that is intended, run `node scripts/trusted-code.mjs --write` and commit the result';
const GUIDE = readFileSync(join(ROOT, 'docs/design/auditing.md'), 'utf8');
const BUILDS = readdirSync(join(ROOT, 'deploy/packages')).map((file) => basename(file, '.txt'));

let counts: readonly Count[];
beforeAll(async () => {
  const { stdout } = await promisify(execFile)(process.execPath, [join(ROOT, 'scripts/trusted-code.mjs'), '--json']);
  counts = JSON.parse(stdout) as Count[];
});
const countOf = (build: string): Count => counts.find(({ name }) => name === build) as Count;

it('every build has a list of its packages', () => {
  expect(counts.map(({ name }) => name).toSorted(), REMEDY).toEqual(BUILDS.toSorted());
});

describe.each(BUILDS)('the build %s', (build) => {
  it('has the packages of its list, and no other', () => {
    const listed = readFileSync(join(ROOT, `deploy/packages/${build}.txt`), 'utf8');
    expect(countOf(build).packages, REMEDY).toEqual(listed.trimEnd().split('\n'));
  });

  it('is as large as the guide for auditors says', () => {
    const row = new RegExp(`^\\| \`${build}\` \\|.*\\| ([\\d,]+) \\| ([\\d,]+) \\| \\[(\\d+)\\]`, 'm');
    const [, ...cells] = row.exec(GUIDE) ?? [];
    const [lines = 0, simulatorLines = 0, packages] = cells.map((cell) => Number(cell.replaceAll(',', '')));
    const count = countOf(build);
    expect(packages, REMEDY).toBe(count.packages.length);
    // Ordinary edits need no new table.
    expect(Math.abs(count.lines - lines), REMEDY).toBeLessThanOrEqual(lines / 20);
    expect(Math.abs(count.simulatorLines - simulatorLines), REMEDY).toBeLessThanOrEqual(simulatorLines / 10);
  });
});

it.each(['agent-container', 'agent-lean', 'kms-lean', 'verifier'])(
  'the build %s has no file of the simulator',
  (build) => {
    const simulated = (name: string): readonly string[] =>
      countOf(name).files.filter((file) => /\/simulator\/|\/simulated-/.test(file));
    expect(simulated(build)).toEqual([]);
    expect(simulated('kms')).not.toEqual([]);
  },
);

it.each(['dev', 'init', 'fleet'])('the lean KMS has no file of the command %s', (command) => {
  const filesIn = (build: string): readonly string[] =>
    countOf(build).files.filter((file) => file.startsWith(`src/cli/${command}/`));
  expect(filesIn('kms-lean')).toEqual([]);
  expect(filesIn('kms')).not.toEqual([]);
});

it('the reading list covers every source file, with about the lines that it gives', () => {
  const figures = (page: string) =>
    [...page.matchAll(/ ([\d,]+) \|$/gm)].map(([, text = '']) => Number(text.replaceAll(',', '')));
  const [given, counted] = [figures(GUIDE), figures(withReadingList(GUIDE))];
  expect(
    given.filter((lines, at) => !(Math.abs(lines - Number(counted[at])) < lines * 0.15)),
    REMEDY,
  ).toEqual([]);
  expect(() => withReadingList(GUIDE.replace('`native/` |', '|'))).toThrow('lacks native/');
});

it('the lean services load only the announced packages, on all their threads', async (context) => {
  requireProgram(context, 'strip');
  const { stdout } = await promisify(execFile)(process.execPath, [join(ROOT, 'scripts/loaded/run.ts')]);
  for (const file of ['kms/admission/admit', 'verifier/pool/serve', 'guest-agent/derive-key'])
    expect(stdout).toContain(` src/${file}.ts\n`);
  expect(stdout).not.toContain('src/simulator/');
}, 240_000);
