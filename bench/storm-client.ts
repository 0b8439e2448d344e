// The machines of a boot storm. They ask a KMS for their keys without waiting for each other's answers, each from an
// address of its own, and try again as a guest agent does. The parent sends the orders, waits for "ready", and then
// sends the signal to begin.
import { once } from 'node:events';
import { request } from 'node:https';
import { setPriority } from 'node:os';
import { text } from 'node:stream/consumers';
import { setTimeout as delay } from 'node:timers/promises';
import { createSecureContext, type SecureContext } from 'node:tls';
import { backoff } from '../src/lib/async/backoff.ts';
import type { Pair } from './fleet.ts';

export interface Orders {
  readonly url: string;
  /** PEM. */
  readonly ca: string;
  readonly identities: readonly Pair[];
}

export interface Outcome {
  /** The number of machines that got their keys. */
  readonly served: number;
  /** The reason of every attempt that failed. */
  readonly failures: readonly string[];
}

/** Real machines have cores of their own, so these give way to the KMS and to the probe of its health. */
const NICE = 10;
/**
 * One process does the TLS of all machines. With thousands of handshakes under way it answers so late that the KMS
 * drops them, which no real machine would cause.
 */
const HANDSHAKES = 600;
const PAUSE = { first: 1_000, most: 60_000 };
const ATTEMPTS = 6;
const SILENCE_MS = 60_000;

/** @param connected is called when the handshake has ended, also if it failed */
function getAppKey(url: string, secureContext: SecureContext, at: number, connected: () => void): Promise<void> {
  const localAddress = `127.1.${at >> 8}.${at & 255}`;
  const headers = { 'content-type': 'application/json' };
  const options = {
    method: 'POST',
    headers,
    agent: false,
    secureContext,
    localAddress,
    family: 4,
    timeout: SILENCE_MS,
  };
  return new Promise((resolve, reject) => {
    const sent = request(`${url}/prpc/GetAppKey?json`, options, (response) => {
      const judge = (body: string): void => {
        if (response.statusCode === 200 && /"disk_crypt_key":"[0-9a-f]{64}"/.test(body)) resolve();
        else reject(new Error(`status ${response.statusCode}${response.statusCode === 200 ? '' : `: ${body}`}`));
      };
      text(response).then(judge, reject);
    });
    sent.on('socket', (socket) => socket.on('secureConnect', connected)).on('close', connected);
    sent.on('timeout', () => sent.destroy(new Error('no answer')));
    sent.on('error', reject).end('{"api_version":1,"vm_config":""}');
  });
}

/** @returns false when every attempt failed */
async function boot(getKeys: () => Promise<void>, failures: string[]): Promise<boolean> {
  for (let attempt = 1; ; attempt++) {
    try {
      await getKeys();
      return true;
    } catch (error) {
      failures.push(String(error));
      if (attempt === ATTEMPTS) return false;
      await delay(backoff(attempt, PAUSE, Math.random));
    }
  }
}

process.on('disconnect', () => process.exit());
setPriority(NICE);
const [{ url, ca, identities }] = (await once(process, 'message')) as [Orders];
// A context costs more than a handshake, and would spread the machines over seconds.
const contexts = identities.map((pair) => createSecureContext({ ca, ...pair }));
process.send?.('ready');
await once(process, 'message');
const failures: string[] = [];
const boots: Promise<boolean>[] = [];
const waiting = contexts.entries();
const lane = async (): Promise<void> => {
  for (const [at, context] of waiting)
    await new Promise<void>(
      (connected) => void boots.push(boot(() => getAppKey(url, context, at, connected), failures)),
    );
};
await Promise.all(Array.from({ length: HANDSHAKES }, lane));
const ends = await Promise.all(boots);
process.send?.({ served: ends.filter(Boolean).length, failures } satisfies Outcome);
