// Runs in vitest's worker. Loading the sources takes a hundred times as long as a test, so each test is repeated in place,
// once for every mutant that it reaches.
import { inject, type RunnerTestCase, TestRunner, vi } from 'vitest';
import { cleanups } from '../../test/support/cleanups.ts';

declare module 'vitest' {
  interface ProvidedContext {
    /** The mutants to try in each test, or one that is on while the sources load. */
    mutants: { readonly open: readonly string[]; readonly atLoad?: string };
  }
  interface TaskMeta {
    noticed?: string[];
    /** Mutants that were reached outside any test. */
    loaded?: string[];
  }
}

type Hits = Record<string, number>;
/** What Stryker's instrumented code reads and writes. */
interface Switches {
  activeMutant?: string | undefined;
  currentTestId?: string | undefined;
  hitCount: number;
  /** An endless loop throws when it has passed its mutant this often. */
  hitLimit: number;
  mutantCoverage: { static: Hits; perTest: Record<string, Hits> };
}

const switches: Switches = { hitCount: 0, hitLimit: 1_000_000, mutantCoverage: { static: {}, perTest: {} } };
Object.assign(globalThis, { __stryker__: switches });
switches.activeMutant = inject('mutants').atLoad;
const open = new Set(inject('mutants').open);

export default class MutantRunner extends TestRunner {
  async runTask(test: RunnerTestCase): Promise<void> {
    switches.currentTestId = test.id;
    await run(test);
    const reached = Object.keys(switches.mutantCoverage.perTest[test.id] ?? {}).filter((id) => open.has(id));
    test.meta.noticed = reached.length > 0 && (await outcome(test)) === 'passed' ? await noticedBy(test, reached) : [];
    test.file.meta.loaded = Object.keys(switches.mutantCoverage.static);
    switches.currentTestId = undefined;
  }
}

async function noticedBy(test: RunnerTestCase, mutants: readonly string[]): Promise<string[]> {
  const noticed = [];
  for (const id of mutants) {
    const result = await outcome(test, id);
    if (result === 'passed') continue;
    // A test that now fails without the mutant too proves nothing.
    if ((await outcome(test)) !== 'passed') break;
    // A busy machine can cause a timeout, so it does not count. The next file tries that mutant again.
    if (result === 'failed') noticed.push(id);
    open.delete(id);
  }
  return noticed;
}

async function outcome(test: RunnerTestCase, mutant?: string): Promise<'passed' | 'failed' | 'timed out'> {
  const start = process.uptime();
  Object.assign(switches, { activeMutant: mutant, hitCount: 0 });
  try {
    await run(test);
    return 'passed';
  } catch {
    return (process.uptime() - start) * 1000 > test.timeout / 2 ? 'timed out' : 'failed';
  } finally {
    switches.activeMutant = undefined;
  }
}

/** Cleans up as vitest does after a test. Its types leave out the list that `onTestFinished` fills. */
async function run(test: RunnerTestCase & { onFinished?: ((context: unknown) => unknown)[] }): Promise<void> {
  try {
    await TestRunner.getTestFn(test)();
  } finally {
    for (const clean of cleanups.splice(0).toReversed()) await clean();
    for (const finish of test.onFinished?.splice(0).toReversed() ?? []) await finish(test.context);
    vi.unstubAllEnvs().restoreAllMocks();
  }
}
