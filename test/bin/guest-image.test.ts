import { request } from 'node:http';
import { setTimeout as delay } from 'node:timers/promises';
import { afterAll, beforeAll, beforeEach, describe, expect, test, vi } from 'vitest';
import { DstackClient } from '../../sdk/typescript/src/index.ts';
import { bootGuestImage, type GuestImage, obstacle } from '../support/bin/guest-image/guest-image.ts';
import { SEED } from '../support/agent-directory.ts';

// The units of the existing image, as they are, start this agent under a real systemd.

vi.setConfig({ testTimeout: 120_000, hookTimeout: 60_000 });

/** GetKey for the path "test" with the keys of the image (notes/guest-agent.md section 17). */
const KEY = '133e8ca6e532ead3e38f00347408771da296e9c70e8e3e362f485154e64ef4e8';

/** Milliseconds between two kills: systemd gives up on a service that starts more than five times in ten seconds. */
const BETWEEN_KILLS_MS = 2_200;

const QUOTE_MS = 500;

/** Only the hardware is imitated. */
const PLATFORM = `[default.core]
platform = "development"
simulator = { mock_attestation_seed = "${SEED}", quote_delay_ms = ${QUOTE_MS} }
`;

const missing = obstacle();
let image: GuestImage;
beforeAll(async () => {
  if (missing === null) image = await bootGuestImage({ 'etc/dstack/dstack.toml': PLATFORM });
});
afterAll(async () => {
  if (missing === null) await image.powerOff();
});
beforeEach(({ skip }) => skip(missing !== null, missing ?? ''));

/** One call on a connection of its own. */
function post(socketPath: string, path: string, body: object): Promise<string> {
  return new Promise((resolve, reject) => {
    const asking = request({ socketPath, path, method: 'POST', agent: false }, (response) => {
      let text = '';
      response.setEncoding('utf8').on('data', (more: string) => (text += more));
      response.on('end', () => resolve(text)).on('error', reject);
    });
    asking.on('error', reject).end(JSON.stringify(body));
  });
}

const isActive = async (unit: string): Promise<string> =>
  image.systemctl('is-active', unit).then(
    (text) => text.trim(),
    () => 'no',
  );

test('containers start once the agent answers, without Node on the PATH', async () => {
  await expect.poll(() => isActive('application.service'), { timeout: 60_000 }).toBe('active');
  expect(JSON.parse(await post(await image.applicationSocket(), '/GetKey', { path: 'test' }))).toMatchObject({
    key: KEY,
  });
  expect(await image.agent('StatusErrno')).toBe('0');
});

describe('an application that calls all the time', () => {
  /** Repeats `call` until `work` is done, which may count the answers. Returns the errors, and the number of answers. */
  async function callsDuring(
    work: (answers: () => number) => Promise<void>,
    call: () => Promise<unknown>,
  ): Promise<{ answered: number; errors: readonly unknown[] }> {
    const ending = new AbortController();
    let answered = 0;
    const done = work(() => answered).finally(() => ending.abort());
    // Rejects again below.
    done.catch(() => undefined);
    const errors: unknown[] = [];
    while (!ending.signal.aborted) {
      try {
        await call();
        answered++;
      } catch (error) {
        errors.push(error);
      }
    }
    await done;
    return { answered, errors };
  }

  async function end(signal: string, times: number, answers: () => number): Promise<void> {
    for (let i = 0; i < times; i++) {
      const before = await image.agent('MainPID');
      await image.kill(signal);
      await delay(BETWEEN_KILLS_MS);
      await expect.poll(() => isActive('dstack-guest-agent.service'), { timeout: 30_000 }).toBe('active');
      expect(await image.agent('MainPID')).not.toBe(before);
      // A client repeats a call once. On a busy machine, the next kill could otherwise meet that repetition.
      const soFar = answers();
      await expect.poll(answers, { timeout: 30_000 }).toBeGreaterThan(soFar);
    }
  }

  test('loses no call when the agent is stopped and started again', async () => {
    const socket = await image.applicationSocket();
    const call = (): Promise<string> => post(socket, '/GetKey', { path: 'test' });
    const { answered, errors } = await callsDuring((answers) => end('SIGTERM', 3, answers), call);
    expect(errors).toEqual([]);
    expect(answered).toBeGreaterThan(3);
  });

  test('loses no call when the agent is killed ten times: its client repeats the one in progress', async () => {
    const client = new DstackClient(await image.applicationSocket());
    const { answered, errors } = await callsDuring(
      (answers) => end('SIGKILL', 10, answers),
      async () => expect(Buffer.from(await client.getKey('test')).toString('hex')).toBe(KEY),
    );
    expect(errors).toEqual([]);
    expect(answered).toBeGreaterThan(10);
  });
});

describe('the watchdog', () => {
  /** As in the unit, but sooner. */
  const SOONER = `[Service]
WatchdogSec=4s
Environment=NODE_OPTIONS=--import=/block-on-signal.mjs
`;

  beforeAll(async () => {
    await image.writeUnit('dstack-guest-agent.service.d/sooner.conf', SOONER);
    await image.systemctl('restart', 'dstack-guest-agent.service');
  });

  test('leaves an agent alone whose quotes are waited for', async () => {
    const before = await image.agent('MainPID');
    const socket = await image.applicationSocket();
    const started = performance.now();
    const quotes = await Promise.all(
      Array.from({ length: 24 }, (_, i) => post(socket, '/GetQuote', { report_data: `${i + 10}` })),
    );
    expect(performance.now() - started).toBeGreaterThan(24 * QUOTE_MS);
    for (const quote of quotes) expect(JSON.parse(quote)).toMatchObject({ quote: expect.stringMatching(/^04/) });
    expect(await image.agent('MainPID')).toBe(before);
  });

  test('starts an agent again whose event loop is blocked', async () => {
    const before = await image.agent('MainPID');
    await image.kill('SIGUSR2');
    // The call waits in the queue of the socket until the next process takes it.
    expect(await post(await image.applicationSocket(), '/GetKey', { path: 'test' })).toContain(KEY);
    expect(await image.agent('MainPID')).not.toBe(before);
  });
});
