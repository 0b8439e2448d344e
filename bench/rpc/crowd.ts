// `npm run bench -- --crowd`: the certificates that the agent finishes while one GetKey waits beside a crowd.
import { once } from 'node:events';
import { Agent, type IncomingMessage, request } from 'node:http';
import { text } from 'node:stream/consumers';
import { setTimeout as delay } from 'node:timers/promises';
import { print } from './comparisons.ts';
import { CHECKOUT, Servers } from './servers.ts';

const CALLERS = 128;
const PROBES = 60;
const MAX_CERTIFICATES = 8;

/** @param checkout a built checkout to measure instead of this one */
export async function benchCrowd(directory: string, checkout: string = CHECKOUT): Promise<void> {
  const servers = new Servers(directory);
  try {
    const { socket } = await servers.agent(checkout);
    for (const keepAlive of [true, false]) {
      const counts = await certificatesDuringKeys(socket, new Agent({ keepAlive }));
      const name = `certificates during a GetKey, ${keepAlive ? 'kept' : 'new'} connections`;
      const at = (part: number): number => counts[Math.floor(part * (counts.length - 1))] ?? Infinity;
      const detail = `median of ${PROBES}; nine in ten have at most ${at(0.9)}`;
      print({ name, value: at(0.5), atMost: MAX_CERTIFICATES, detail, digits: 0 });
    }
  } finally {
    await servers.stop();
  }
}

/** The counts in rising order. */
async function certificatesDuringKeys(socketPath: string, agent: Agent): Promise<number[]> {
  const call = async (path: string, body: object): Promise<void> => {
    const sent = request({ socketPath, agent, path, method: 'POST', headers: { 'content-type': 'application/json' } });
    const [response] = (await once(sent.end(JSON.stringify(body)), 'response')) as [IncomingMessage];
    const answer = await text(response);
    if (response.statusCode !== 200) throw new Error(`${path} failed: ${answer}`);
  };
  const crowd = { finished: 0, goesOn: true };
  const callers = Array.from({ length: CALLERS }, async () => {
    for (; crowd.goesOn; crowd.finished++) await call('/GetTlsKey', { subject: 'crowd' });
  });
  const probe = async (): Promise<number[]> => {
    const counts: number[] = [];
    await delay(2_000);
    while (counts.length < PROBES) {
      const before = crowd.finished;
      await call('/GetKey', { path: `probe ${counts.length}` });
      counts.push(crowd.finished - before);
      await delay(20);
    }
    return counts.toSorted((one, other) => one - other);
  };
  const [counts] = await Promise.all([probe().finally(() => (crowd.goesOn = false)), ...callers]);
  agent.destroy();
  return counts;
}
