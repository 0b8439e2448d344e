import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { cpSync, mkdtempSync, readdirSync, rmSync, statSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { createInterface } from 'node:readline';
import { fileURLToPath } from 'node:url';
import { describe, expect, it, onTestFinished } from 'vitest';
import { createKmsApp } from '../../src/app/kms/kms.ts';
import { parseKmsConfig } from '../../src/kms/config/kms-config.ts';
import { loadNative } from '../../src/native/loader.ts';
import { createDiskKeyStore } from '../../src/kms/store/disk-key-store.ts';
import { clock, createWorkspace, NOW } from '../support/development-kms.ts';
import { portOf } from '../support/recorded-kms.ts';
import { TlsClient } from '../support/tls-client.ts';

const CHILD = fileURLToPath(new URL('../support/bootstrap-and-die.mjs', import.meta.url));
const KEY_FILES = ['root-ca.key', 'root-k256.key', 'rpc.key', 'tmp-ca.key'];
const ALL_FILES = [
  '.lock',
  'audit',
  ...KEY_FILES,
  'bootstrap-info.json',
  'root-ca.crt',
  'rpc-domain',
  'rpc.crt',
  'tmp-ca.crt',
].sort();
/** Every so many steps a KMS is started again; disk-key-store.test.ts starts the store alone after each. */
const EVERY = process.env['KEY_DIRECTORY_TRIALS'] === undefined ? 6 : 1;

const { core } = createWorkspace();

function configFor(directory: string): Record<string, unknown> {
  return { rpc: { address: '127.0.0.1', port: 0 }, core: { ...core, cert_dir: directory, auth_api: { type: 'dev' } } };
}

async function bootstrap(port: number | string): Promise<number> {
  const answer = await fetch(`http://127.0.0.1:${port}/prpc/Onboard.Bootstrap?json`, {
    method: 'POST',
    body: '{"domain":"localhost"}',
  });
  await answer.arrayBuffer();
  return answer.status;
}

/** Bootstraps a KMS. Returns copies of its directory, one for each step on disk: what SIGKILL leaves at that moment. */
async function directoriesOnTheWay(folder: string): Promise<readonly string[]> {
  const directory = join(folder, 'keys');
  const copies: string[] = [];
  const config = parseKmsConfig(configFor(directory), 'test configuration');
  const keyStore = createDiskKeyStore(directory, {
    lockFile: (request) => loadNative().lockFile(request),
    waitMs: 1,
    warn: () => undefined,
    observe: () => {
      const copy = join(folder, `step-${copies.length}`);
      cpSync(directory, copy, { recursive: true });
      copies.push(copy);
    },
  });
  const app = createKmsApp(config, { keyStore, clock });
  await app.start();
  expect(await bootstrap(portOf(app))).toBe(200);
  await app.stop(500);
  return copies;
}

/** Bootstraps a KMS process that kills itself at step `dieAt`. */
async function bootstrapAndDie(directory: string, dieAt: number): Promise<void> {
  const child = spawn(process.execPath, [CHILD, JSON.stringify(configFor(directory)), String(NOW), String(dieAt)], {
    stdio: ['ignore', 'pipe', 'inherit'],
  });
  const exited = once(child, 'exit');
  const [port] = (await once(createInterface(child.stdout), 'line')) as [string];
  await expect(bootstrap(port)).rejects.toThrow();
  expect(await exited).toEqual([null, 'SIGKILL']);
}

const filesUnder = (directory: string): string[] =>
  readdirSync(directory, { recursive: true, encoding: 'utf8' }).sort();

/**
 * Starts a KMS again on the directory, where no key may be readable by others. Returns the state it found, and checks
 * that it becomes a working KMS.
 */
async function restart(directory: string): Promise<'empty' | 'complete'> {
  for (const file of filesUnder(directory).filter((name) => name.endsWith('.key')))
    expect(statSync(join(directory, file)).mode & 0o777).toBe(0o600);
  const app = createKmsApp(parseKmsConfig(configFor(directory), 'test configuration'), { clock });
  await app.start();
  const found = app.life === 'serving' ? 'complete' : 'empty';
  if (found === 'empty') {
    const origin = `http://127.0.0.1:${portOf(app)}`;
    expect(await bootstrap(portOf(app))).toBe(200);
    expect((await fetch(`${origin}/finish`)).status).toBe(200);
    while (app.life === 'onboarding') await new Promise((resolve) => setTimeout(resolve, 5));
  }
  const client = new TlsClient(portOf(app));
  expect((await client.call('GetMeta')).json()['bootstrap_info']).toMatchObject({
    publicKey: expect.stringMatching(/^0[23][0-9a-f]{64}$/),
  });
  client.close();
  await app.stop(500);
  expect(readdirSync(directory).sort()).toEqual(ALL_FILES);
  return found;
}

describe('a KMS killed by SIGKILL during Bootstrap', () => {
  it('is afterwards un-bootstrapped and bootstraps cleanly, or complete', { timeout: 120_000 }, async () => {
    const folder = mkdtempSync(join(tmpdir(), 'killed-'));
    onTestFinished(() => rmSync(folder, { recursive: true }));
    const copies = await directoriesOnTheWay(folder);
    expect(copies.length).toBeGreaterThanOrEqual(50);

    const killed = join(folder, 'killed');
    const half = Math.floor(copies.length / 2);
    await bootstrapAndDie(killed, half);
    expect(filesUnder(killed)).toEqual(filesUnder(copies[half] ?? ''));

    const outcomes = { empty: 0, complete: 0 };
    for (const directory of [killed, ...copies.filter((_, step) => step % EVERY === 0)])
      outcomes[await restart(directory)]++;
    expect(outcomes.empty).toBeGreaterThan(0);
    expect(outcomes.complete).toBeGreaterThan(0);
  });
});
