import { type ChildProcess, fork } from 'node:child_process';
import { once } from 'node:events';
import { mkdirSync, mkdtempSync, readdirSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { fileURLToPath } from 'node:url';
import { afterAll, describe, expect, it } from 'vitest';
import { hex } from '../../../src/lib/encoding/hex.ts';
import { loadRootKeys } from '../../../src/kms/keys/load-root-keys.ts';
import { storedKeys } from '../../support/key-directory.ts';
import { createWorkspace } from '../../support/development-kms.ts';

/** Number of races and of kills; `KEY_DIRECTORY_TRIALS=1000,200` runs the full measurement. */
const [RACES = 0, KILLS = 0] = (process.env['KEY_DIRECTORY_TRIALS'] ?? '12,4').split(',').map(Number);
const CHILD = fileURLToPath(new URL('../../support/contender.mjs', import.meta.url));
const WHOLE = [
  '.lock',
  'audit',
  'bootstrap-info.json',
  'root-ca.crt',
  'root-ca.key',
  'root-k256.key',
  'rpc-domain',
  'rpc.crt',
  'rpc.key',
  'tmp-ca.crt',
  'tmp-ca.key',
];
/** Milliseconds to wait for the other process: far longer than a start takes, or practically none. */
const PATIENT = 120_000;
const IMPATIENT = 1;

const { core } = createWorkspace();
const base = mkdtempSync(join(tmpdir(), 'races-'));
const contenders = new Set<Contender>();
afterAll(() => {
  for (const contender of contenders) contender.kill();
  rmSync(base, { recursive: true });
});

type Outcome = { readonly root: string } | { readonly code: string; readonly error: string };

/** A process that starts a KMS with `auto_bootstrap_domain` on one directory after another. */
class Contender {
  readonly #child: ChildProcess;
  readonly #exited: Promise<null>;

  private constructor(child: ChildProcess) {
    this.#child = child;
    this.#exited = once(child, 'exit').then(() => null);
    contenders.add(this);
  }

  static async start(): Promise<Contender> {
    const child = fork(CHILD, { stdio: ['ignore', 'ignore', 'inherit', 'ipc'] });
    await once(child, 'message');
    return new Contender(child);
  }

  /** null when the process was killed. */
  async serve(directory: string, keyDirectoryWaitMs: number): Promise<Outcome | null> {
    const config = {
      rpc: { address: '127.0.0.1', port: 0 },
      // Evidence would take most of the time, and nothing here depends on it.
      core: {
        ...core,
        cert_dir: directory,
        auth_api: { type: 'dev' },
        onboard: { auto_bootstrap_domain: 'localhost' },
        attest_rpc_cert: false,
        insecure_skip_self_authorization: true,
      },
    };
    return this.#ask({ config, keyDirectoryWaitMs });
  }

  async stop(): Promise<void> {
    await this.#ask('stop');
  }

  kill(): void {
    contenders.delete(this);
    this.#child.kill('SIGKILL');
  }

  async #ask(message: object | string): Promise<Outcome | null> {
    const answer = new Promise<Outcome>((resolve) =>
      this.#child.once('message', (outcome) => resolve(outcome as Outcome)),
    );
    this.#child.send(message);
    return Promise.race([answer, this.#exited]);
  }
}

/** Checks that every file exists and belongs to the same root. */
async function rootIn(directory: string): Promise<string> {
  expect(readdirSync(directory).sort()).toEqual(WHOLE);
  return hex(loadRootKeys(await storedKeys(directory)).k256.publicKey);
}

function rootOf(outcome: Outcome | null): string | null {
  return outcome !== null && 'root' in outcome ? outcome.root : null;
}

function newDirectory(name: string): string {
  const directory = join(base, name);
  mkdirSync(directory);
  return directory;
}

describe('two KMS processes that start on one empty key directory', () => {
  it(`end with one whole root, ${RACES} times`, { timeout: 60_000 + RACES * 10_000 }, async () => {
    const both = await Promise.all([Contender.start(), Contender.start()]);
    const seen = { refused: 0, waited: 0 };
    for (let round = 0; round < RACES; round++) {
      const directory = newDirectory(`race-${round}`);
      const waits = round % 2 === 0;
      const serve = async (contender: Contender): Promise<Outcome | null> => {
        const outcome = await contender.serve(directory, waits ? PATIENT : IMPATIENT);
        // The other process may be waiting for this one to stop.
        if (waits) await contender.stop();
        return outcome;
      };
      const outcomes = await Promise.all(both.map(serve));
      if (!waits) await Promise.all(both.map((contender) => contender.stop()));
      const root = await rootIn(directory);
      const refused = outcomes.filter((outcome) => rootOf(outcome) === null);
      // A process that serves has the root that is on disk; one that does not got an error.
      expect(outcomes.filter((outcome) => rootOf(outcome) !== null && rootOf(outcome) !== root)).toEqual([]);
      for (const outcome of refused) expect(outcome).toMatchObject({ code: 'STORE_LOCKED' });
      expect(refused.length).toBeLessThanOrEqual(waits ? 0 : 1);
      seen[refused.length === 0 ? 'waited' : 'refused']++;
      rmSync(directory, { recursive: true });
    }
    expect(seen.refused).toBeGreaterThan(0);
    expect(seen.waited).toBeGreaterThan(0);
    for (const contender of both) contender.kill();
  });

  it(
    `end with one whole root although one is killed at any moment, ${KILLS} times`,
    { timeout: 60_000 + KILLS * 20_000 },
    async () => {
      const survivor = await Contender.start();
      const takesMs = await durationOf(async () => void (await survivor.serve(newDirectory('measured'), PATIENT)));
      await survivor.stop();
      const seen = { before: 0, after: 0 };
      for (let round = 0; round < KILLS; round++) {
        const directory = newDirectory(`kill-${round}`);
        const victim = await Contender.start();
        // The first kill comes at once, the following ones later and later, up to slightly after the start has
        // finished.
        setTimeout(() => victim.kill(), (1.2 * takesMs * round) / KILLS);
        const victims = victim.serve(directory, PATIENT);
        const survivors = await survivor.serve(directory, PATIENT);
        await survivor.stop();
        const root = await rootIn(directory);
        expect(rootOf(survivors)).toBe(root);
        const told = rootOf(await victims);
        expect([null, root]).toContain(told);
        seen[told === null ? 'before' : 'after']++;
        rmSync(directory, { recursive: true });
      }
      expect(seen.before).toBeGreaterThan(0);
      survivor.kill();
    },
  );
});

async function durationOf(work: () => Promise<void>): Promise<number> {
  const started = performance.now();
  await work();
  return performance.now() - started;
}
