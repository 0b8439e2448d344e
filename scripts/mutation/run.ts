// `npm test -- mutation [--resume] [an area, or text in a source's path …]`: see docs/design/testing.md.
import { existsSync, globSync, mkdirSync, readFileSync, writeFileSync } from 'node:fs';
import { relative, resolve } from 'node:path';
import { parseArgs } from 'node:util';
import type { ProvidedContext } from 'vitest';
import { createVitest, type TestModule } from 'vitest/node';
import { hashOf, instrument, type Mutant } from './instrument.ts';
import { compareWithReasons, readReasons } from './reasons.ts';
import { type Area, KEY_AREAS, SCORED_AREAS } from './scope.ts';

const REQUIRED_PERCENT = 90;
const TIMEOUT_MS = 10_000;
const RESULTS = 'build/mutation.json';
const AREAS = { ...KEY_AREAS, ...SCORED_AREAS };

const { values, positionals } = parseArgs({ options: { resume: { type: 'boolean' } }, allowPositionals: true });
const reasons = globSync('scripts/mutation/reasons/*.txt')
  .flatMap((file) => readReasons(readFileSync(file, 'utf8'), file))
  .filter(({ file }) => isChosen(file));
const sources = sourcesOf(AREAS).filter(isChosen);
if (sources.length === 0) throw new Error(`no source in scripts/mutation/scope.ts matches ${positionals.join(' or ')}`);
const tests = new Map(filesOf(Object.values(AREAS).flatMap((area) => area.tests)).map((file) => [file, hashOf(file)]));
const { mutants, code } = await instrument(sources);
const areas = Object.entries(AREAS).flatMap(([name, area]) => {
  const own = filesOf(area.sources).flatMap((source) => mutants.filter(({ file }) => file === source));
  return own.length === 0 ? [] : [{ name, own, files: filesOf(area.tests) }];
});

/** For each mutant that was noticed, the file of tests that failed. */
const results: Record<string, { test: string; hash: string | undefined }> =
  values.resume === true && existsSync(RESULTS) ? JSON.parse(readFileSync(RESULTS, 'utf8')) : {};

const vitest = await createVitest(
  'test',
  {
    watch: false,
    runner: resolve('scripts/mutation/runner.ts'),
    reporters: [{}],
    maxWorkers: 1,
    bail: 1,
    testTimeout: TIMEOUT_MS,
    execArgv: ['--no-warnings'],
    // The cache knows a file by its text on the disk, which has no mutants.
    fsModuleCache: false,
  },
  { plugins: [{ name: 'mutants', enforce: 'pre', load: (path) => code.get(path) }] },
);
try {
  await vitest.standalone();
  for (const { own, files } of areas) await tryArea(own, files);
} finally {
  await vitest.close();
}

const scored = mutantsOf(SCORED_AREAS);
const { unexplained, unused } = compareWithReasons(mutantsOf(KEY_AREAS).filter(isOpen), reasons);
list('No test notices these mutants of the scored areas:', scored.filter(isOpen));
list('No test notices these mutants. Give each a test, or a reason in scripts/mutation/reasons:', unexplained);
list('These mutants are noticed or gone. Delete them from scripts/mutation/reasons:', unused);
console.table(Object.fromEntries(areas.map(({ name, own }) => [name, scoreOf(own)])));
// The bound is for all scored areas together, so a run of chosen sources is not held to it.
const percent = positionals.length > 0 ? null : scoreOf(scored).percent;
if (percent !== null)
  console.log(`Tests notice ${percent} % in the scored areas, and must notice ${REQUIRED_PERCENT} %.`);
const isScoreLow = percent !== null && percent < REQUIRED_PERCENT;
process.exitCode = isScoreLow || unexplained.length > 0 || unused.length > 0 ? 1 : 0;

function isChosen(file: string): boolean {
  if (positionals.length === 0) return true;
  return positionals.some((text) => {
    const area = AREAS[text];
    return area === undefined ? file.includes(text) : filesOf(area.sources).includes(file);
  });
}

function sourcesOf(some: Readonly<Record<string, Area>>): string[] {
  return filesOf(Object.values(some).flatMap((area) => area.sources));
}

function mutantsOf(some: Readonly<Record<string, Area>>): Mutant[] {
  const files = new Set(sourcesOf(some));
  return mutants.filter(({ file }) => files.has(file));
}

function list(heading: string, some: readonly { file: string; change: string; line?: number }[]): void {
  if (some.length > 0) console.log(`\n${heading}`);
  for (const { file, line, change } of some) console.log(`${file}${line === undefined ? '' : `:${line}`}  ${change}`);
}

function filesOf(patterns: readonly string[]): string[] {
  const files = patterns.flatMap((pattern) => {
    const found = globSync(pattern).toSorted();
    if (found.length === 0) throw new Error(`${pattern} in scripts/mutation/scope.ts matches no file`);
    return found;
  });
  return [...new Set(files)];
}

function isOpen({ key }: Mutant): boolean {
  const result = results[key];
  return result === undefined || result.hash !== tests.get(result.test);
}

function scoreOf(some: readonly Mutant[]): { mutants: number; noticed: number; percent: number } {
  const noticed = some.length - some.filter(isOpen).length;
  return { mutants: some.length, noticed, percent: Math.floor((1000 * noticed) / some.length) / 10 };
}

function record(noticed: readonly Mutant[], test: string): void {
  for (const { key } of noticed) results[key] = { test, hash: tests.get(test) };
  mkdirSync('build', { recursive: true });
  writeFileSync(RESULTS, JSON.stringify(results));
  console.log(`${Math.round(process.uptime())} s: ${mutants.filter(isOpen).length} left after ${test}`);
}

async function run(files: readonly string[], wanted: ProvidedContext['mutants']): Promise<readonly TestModule[]> {
  vitest.provide('mutants', wanted);
  // Results of earlier runs would count as failures of this one.
  vitest.state.filesMap.clear();
  vitest.state.idMap.clear();
  const specifications = files.map((file) => vitest.getRootProject().createSpecification(resolve(file)));
  return (await vitest.runTestSpecifications(specifications)).testModules;
}

function errorsOf(module: TestModule): string[] {
  return [
    ...[module, ...module.children.allSuites()].flatMap((suite) => suite.errors()),
    ...[...module.children.allTests()].flatMap((test) => test.result().errors ?? []),
  ].map(({ message }) => message);
}

async function runPassing(files: readonly string[], open: readonly Mutant[]): Promise<readonly TestModule[]> {
  const modules = await run(files, { open: open.map(({ id }) => id) });
  if (modules.filter((module) => module.state() === 'passed').length === files.length) return modules;
  const cause = [...modules.flatMap(errorsOf), ...vitest.state.getUnhandledErrors()];
  throw new Error(`a test fails while no mutant is on: ${files.join(', ')}`, { cause });
}

async function tryArea(own: readonly Mutant[], files: readonly string[]): Promise<void> {
  const loaded = new Map<string, readonly string[] | undefined>();
  for (const test of files)
    for (const module of await runPassing([test], own.filter(isOpen))) {
      const noticed = new Set([...module.children.allTests()].flatMap((one) => one.meta().noticed ?? []));
      record(
        own.filter(({ id }) => noticed.has(id)),
        test,
      );
      loaded.set(test, module.meta().loaded);
    }
  for (const mutant of own.filter(isOpen))
    await tryAtLoad(
      mutant,
      files.filter((test) => loaded.get(test)?.includes(mutant.id)),
    );
}

/** A mutant of a constant needs a new process. The files that have noticed most in its source go first. */
async function tryAtLoad(mutant: Mutant, candidates: readonly string[]): Promise<void> {
  const neighbours = mutants.filter(({ file }) => file === mutant.file);
  const merit = (test: string): number => neighbours.filter(({ key }) => results[key]?.test === test).length;
  const sorted = candidates.toSorted((a, b) => merit(b) - merit(a));
  for (const files of [sorted.slice(0, 1), sorted.slice(1)].filter(({ length }) => length > 0)) {
    const modules = await run(files, { open: [], atLoad: mutant.id });
    const failed = modules.find((module) =>
      errorsOf(module).some((message) => !/^(Test|Hook) timed out/.test(message)),
    );
    if (failed !== undefined) return record([mutant], relative('.', failed.moduleId));
  }
}
