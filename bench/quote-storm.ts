// `npm run bench -- --quote-storm`: many callers of a guest agent whose device takes a second for each quote.
import { spawn } from 'node:child_process';
import { Agent as HttpAgent, request as httpRequest, type RequestOptions } from 'node:http';
import { Agent as HttpsAgent, request as httpsRequest } from 'node:https';
import { text as readText } from 'node:stream/consumers';
import { setTimeout as delay } from 'node:timers/promises';
import { fileURLToPath } from 'node:url';
import { bringUp } from '../src/cli/dev/bring-up.ts';
import type { Workspace } from '../src/cli/dev/workspace.ts';
import { percentile } from './median.ts';
import { DEVICE_MS, slowDown } from './slow-device.ts';

/** Concurrent callers; at a second each, all are served within the 30 s limit of a call. */
const CALLERS = 24;
const ADDRESSES = 200;
/** The pause of each address is just within its own limit. */
const VISIT_EVERY_MS = 10_000;
/** Processes of the application that pass on the challenges of their own visitors. */
const ROUTES = 3;
const OWN_CALLS = { alone: 5, besideStrangers: 30 };
const MAX_SLOWDOWN = 2.2;
const PROBE_EVERY_MS = 10;

interface Outcome {
  readonly status: number;
  /** Error code, or "" for an answer. */
  readonly code: string;
  /** Milliseconds since the storm began. */
  readonly at: number;
}

interface Door {
  readonly send: typeof httpRequest;
  readonly options: RequestOptions;
}

function ask(
  { send, options }: Door,
  method: string,
  path: string,
  body: string,
): Promise<{ readonly status: number; readonly text: string }> {
  return new Promise((resolve, reject) => {
    const sent = send(
      { ...options, method, path, headers: { 'content-type': 'application/json', 'content-length': body.length } },
      (response) => {
        const chunks: Buffer[] = [];
        response.on('data', (chunk: Buffer) => chunks.push(chunk));
        response.once('error', reject);
        response.once('end', () =>
          resolve({ status: response.statusCode ?? 0, text: Buffer.concat(chunks).toString() }),
        );
      },
    );
    sent.once('error', reject);
    sent.end(body);
  });
}

/** Response times in milliseconds, one call every `PROBE_EVERY_MS`, until stopped. */
async function probe(door: Door, method: string, path: string, going: () => boolean): Promise<number[]> {
  const times: number[] = [];
  while (going()) {
    const from = performance.now();
    const { status } = await ask(door, method, path, method === 'POST' ? '{}' : '');
    if (status !== 200) throw new Error(`${path} answered ${status} during the storm`);
    times.push(performance.now() - from);
    await delay(PROBE_EVERY_MS);
  }
  return times;
}

/** Runs the storm, prints the result, and throws when a caller got no answer. */
export async function quoteStorm(workspace: Workspace): Promise<void> {
  slowDown(workspace);
  const running = await bringUp(workspace, () => undefined);
  const { socketPath, port } = { socketPath: workspace.paths.agentSocket, port: workspace.agentPort };
  const kept = { keepAlive: true, maxSockets: 1 };
  const [versionAgent, healthAgent] = [new HttpAgent(kept), new HttpsAgent({ ...kept, rejectUnauthorized: false })];
  try {
    const health: Door = { send: httpsRequest, options: { host: '127.0.0.1', port, agent: healthAgent } };
    await opened(health);
    let going = true;
    const probes = Promise.all([
      probe({ send: httpRequest, options: { socketPath, agent: versionAgent } }, 'POST', '/Version', () => going),
      probe(health, 'GET', '/health', () => going),
    ]);
    await delay(1_000);
    const outcomes = await storm({ send: httpRequest, options: { socketPath, agent: new HttpAgent() } });
    going = false;
    const [version, healthTimes] = await probes;
    process.stdout.write(report(outcomes, version, healthTimes));
    if (outcomes.includes(null)) throw new Error('callers were left without an answer');
    await besideStrangers(socketPath, port);
  } finally {
    versionAgent.destroy();
    healthAgent.destroy();
    await running.stop();
  }
}

/** The slowest of so many calls of the application, in milliseconds. @throws if one is refused */
async function slowestQuote(door: Door, count: number): Promise<number> {
  let slowest = 0;
  for (let at = 0; at < count; at++) {
    const from = performance.now();
    const { status, text } = await ask(door, 'POST', '/GetQuote', '{"report_data":"ab"}');
    if (status !== 200) throw new Error(`the application was refused: ${text}`);
    slowest = Math.max(slowest, performance.now() - from);
  }
  return slowest;
}

/** Starts a process whose visitors keep its SDK full. @returns stops it, and gives the number of answered challenges */
function startRoute(socketPath: string): () => Promise<number> {
  const script = fileURLToPath(new URL('challenge-route.js', import.meta.url));
  const child = spawn(process.execPath, [script, socketPath], { stdio: ['pipe', 'pipe', 'inherit'] });
  const answered = readText(child.stdout);
  return async () => {
    child.stdin.end();
    return Number(await answered);
  };
}

/**
 * The application asks for one quote after another. Meanwhile many addresses ask `/attestation` with challenges, and
 * other processes pass on challenges too.
 */
async function besideStrangers(socketPath: string, port: number): Promise<void> {
  const own: Door = { send: httpRequest, options: { socketPath } };
  const alone = await slowestQuote(own, OWN_CALLS.alone);
  const routes = Array.from({ length: ROUTES }, () => startRoute(socketPath));
  const visit = async (at: number, query: string): Promise<boolean> => {
    const options = { host: '127.0.0.1', port, localAddress: `127.0.1.${1 + (at % ADDRESSES)}`, agent: false };
    const door = { send: httpsRequest, options: { ...options, rejectUnauthorized: false } };
    return (await ask(door, 'GET', `/attestation${query}`, '')).status === 200;
  };
  const visits: Promise<boolean>[] = [];
  const timer = setInterval(
    () => visits.push(visit(visits.length, `?challenge=${visits.length.toString(16).padStart(8, '0')}`)),
    VISIT_EVERY_MS / ADDRESSES,
  );
  const plain = delay(2 * VISIT_EVERY_MS).then(() => visit(0, ''));
  const beside = await slowestQuote(own, OWN_CALLS.besideStrangers).finally(() => clearInterval(timer));
  const passedOn = await Promise.all(routes.map((stop) => stop()));
  const served = (await Promise.all(visits)).filter(Boolean).length;
  process.stdout.write(
    `${ADDRESSES} addresses ask /attestation: ${served} of ${visits.length} challenges answered, and the page without one ${(await plain) ? 'too' : 'not'}\n` +
      `${ROUTES} processes pass on challenges through the SDK: ${passedOn.join(', ')} answered\n` +
      `  slowest GetQuote ${beside.toFixed(0)} ms, alone ${alone.toFixed(0)} ms: ${(beside / alone).toFixed(2)} times, bound ${MAX_SLOWDOWN}\n`,
  );
  if (beside / alone > MAX_SLOWDOWN) throw new Error('strangers delay the application too much');
  if ([served, ...passedOn].includes(0) || !(await plain)) throw new Error('some strangers had no turn');
}

/** Waits for the external listener, which opens after the socket because its certificate needs a quote. */
async function opened(door: Door): Promise<void> {
  for (let at = 0; at < 200; at++) {
    const status = await ask(door, 'GET', '/health', '').then(
      (answer) => answer.status,
      () => 0,
    );
    if (status === 200) return;
    await delay(50);
  }
  throw new Error('the external listener did not open');
}

/** Sends the calls in order, each on its own connection; null for a call that ended without an answer. */
function storm(door: Door): Promise<(Outcome | null)[]> {
  const from = performance.now();
  const calls = Array.from({ length: CALLERS }, async (_, at): Promise<Outcome | null> => {
    try {
      await delay(at * 2);
      const { status, text } = await ask(
        door,
        'POST',
        '/GetQuote',
        JSON.stringify({ report_data: at.toString(16).padStart(4, '0') }),
      );
      const code = status === 200 ? '' : String((JSON.parse(text) as Record<string, unknown>)['code']);
      return { status, code, at: performance.now() - from };
    } catch {
      return null;
    }
  });
  return Promise.all(calls);
}

function report(outcomes: readonly (Outcome | null)[], version: readonly number[], health: readonly number[]): string {
  const answered = outcomes.filter((outcome): outcome is Outcome => outcome?.status === 200);
  const refused = outcomes.filter((outcome) => outcome !== null && outcome.code === 'RESOURCE_EXHAUSTED');
  const lost = outcomes.filter((outcome) => outcome === null).length;
  const inOrder = answered.every((outcome, at) => at === 0 || outcome.at >= (answered[at - 1]?.at ?? 0));
  const ms = (times: readonly number[], of: number): string => percentile(times, of).toFixed(2);
  return [
    `quote storm: ${CALLERS} callers at once, a device of ${DEVICE_MS} ms a quote`,
    `  answered ${answered.length}, RESOURCE_EXHAUSTED ${refused.length}, other ${outcomes.length - answered.length - refused.length - lost}, lost ${lost}; in order: ${inOrder ? 'yes' : 'no'}`,
    `  last answer after ${Math.max(...answered.map(({ at }) => at)).toFixed(0)} ms`,
    `  Version over the same socket, ${version.length} calls: p50 ${ms(version, 50)} ms, p99 ${ms(version, 99)} ms`,
    `  /health, ${health.length} calls: p50 ${ms(health, 50)} ms, p99 ${ms(health, 99)} ms`,
    '',
  ].join('\n');
}
