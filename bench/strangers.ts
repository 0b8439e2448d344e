// `npm run bench -- --strangers`: attested GetKey calls while one unattested client occupies as much of a KMS as it
// can, and the time until others are served after it has gone.
import { spawn, type ChildProcess } from 'node:child_process';
import { once } from 'node:events';
import { closeSync, openSync, readFileSync, writeFileSync } from 'node:fs';
import { connect as connectHttp2 } from 'node:http2';
import { Agent, request } from 'node:https';
import { join } from 'node:path';
import { setTimeout as delay } from 'node:timers/promises';
import { constants, setPriority } from 'node:os';
import { connect as connectTls } from 'node:tls';
import { bringUp, type System } from '../src/cli/dev/bring-up.ts';
import type { Workspace } from '../src/cli/dev/workspace.ts';
import { largeSignCert } from './large-sign-cert.ts';
import { percentile } from './median.ts';

export const STRANGERS = {
  closed: '5000 HTTP/2 connections opened and closed, 4 at a time',
  silent: '5000 silent connections, renewed every 10 s',
  bodies: '100 requests of 1.25 MiB that do not end, sent in 3 s',
  streams: '1000 gRPC requests without a message',
  evidence: 'SignCert with a MiB of evidence, 4 at a time',
} as const;

export type Stranger = keyof typeof STRANGERS;

const ATTACK_MS = 12_000;
/**
 * Milliseconds between two calls of one caller; a new connection costs the callers as much as the KMS, on the same
 * cores.
 */
const EVERY_MS = { kept: 25, new: 100 };
/** The first is the address of the unattested client; both belong to this machine. */
const ADDRESSES = ['127.0.0.1', '127.0.0.2'] as const;

interface Called {
  readonly ms: number[];
  failed: number;
}

/** Calls GetKey until `going` is aborted, on new connections or always on the same one. */
async function callGetKey(
  { kmsUrl, kmsCa, clients }: System,
  localAddress: string,
  kept: boolean,
  going: AbortSignal,
): Promise<Called> {
  const pair = { cert: readFileSync(clients.app.cert), key: readFileSync(clients.app.key), ca: readFileSync(kmsCa) };
  const agent = kept ? new Agent({ keepAlive: true, maxSockets: 1 }) : false;
  const body = '{"name":"bench"}';
  const headers = { 'content-type': 'application/json', 'content-length': body.length };
  const called: Called = { ms: [], failed: 0 };
  while (!going.aborted) {
    const from = performance.now();
    const status = await new Promise((resolve) => {
      const sent = request(
        `${kmsUrl}/prpc/GetKey?json`,
        { method: 'POST', agent, localAddress, family: 4, headers, ...pair },
        (response) => {
          response
            .on('end', () => resolve(response.statusCode))
            .on('error', () => resolve(null))
            .resume();
        },
      );
      sent.on('error', () => resolve(null)).end(body);
    });
    if (status === 200) called.ms.push(performance.now() - from);
    else called.failed++;
    await delay(kept ? EVERY_MS.kept : EVERY_MS.new);
  }
  if (agent !== false) agent.destroy();
  return called;
}

/**
 * Milliseconds until a new client at the same address gets an HTTP/2 connection and an answer to gRPC, after the
 * unattested client has gone.
 */
async function untilServed({ kmsUrl }: System): Promise<number> {
  const from = performance.now();
  while (!(await servedAnonymously(new URL(kmsUrl)))) await delay(10);
  return performance.now() - from;
}

function servedAnonymously({ origin, port }: URL): Promise<boolean> {
  return new Promise((resolve) => {
    const socket = (): ReturnType<typeof connectTls> =>
      connectTls({ host: ADDRESSES[0], port: Number(port), rejectUnauthorized: false, ALPNProtocols: ['h2'] });
    const session = connectHttp2(origin, { createConnection: socket });
    const end = (served: boolean): void => {
      session.destroy();
      resolve(served);
    };
    session.on('error', () => end(false)).on('close', () => end(false));
    const stream = session.request({
      ':method': 'POST',
      ':path': '/dstack.kms.v1.KMS/GetMeta',
      'content-type': 'application/grpc',
    });
    stream.on('trailers', (trailers) => end(trailers['grpc-status'] === '0')).resume();
    for (const failed of ['error', 'close']) stream.on(failed, () => end(false));
    stream.end(Buffer.alloc(5));
  });
}

async function startStranger(kind: Stranger, kmsUrl: string, payload: string): Promise<ChildProcess> {
  const child = spawn(
    process.execPath,
    [new URL('stranger.js', import.meta.url).pathname, kind, new URL(kmsUrl).port, payload],
    { stdio: ['ignore', 'pipe', 'inherit'] },
  );
  process.once('exit', () => child.kill('SIGKILL'));
  // A stranger works on a machine of its own: here it gets the time that the KMS leaves.
  if (child.pid !== undefined) setPriority(child.pid, constants.priority.PRIORITY_LOW);
  if (child.stdout !== null) await once(child.stdout, 'data');
  return child;
}

async function during(system: System, kind: Stranger | null, payload: string): Promise<string> {
  const stranger = kind === null ? null : await startStranger(kind, system.kmsUrl, payload);
  const going = AbortSignal.timeout(ATTACK_MS);
  const victims = ADDRESSES.flatMap((address) => [true, false].map((kept) => ({ address, kept })));
  const called = await Promise.all(victims.map(({ address, kept }) => callGetKey(system, address, kept, going)));
  stranger?.kill('SIGKILL');
  const served = await untilServed(system);
  const lines = victims.map(({ address, kept }, at) => {
    const { ms, failed } = called[at] ?? { ms: [], failed: 0 };
    const where = address === ADDRESSES[0] ? 'its address ' : 'another one ';
    return `    ${where} ${kept ? 'kept alive    ' : 'new connection'}  p50 ${percentile(ms, 50).toFixed(1).padStart(6)} ms  p99 ${percentile(ms, 99).toFixed(1).padStart(6)} ms  ${ms.length} answered, ${failed} failed`;
  });
  const all = called.flatMap(({ ms }) => ms);
  const last = `all calls p99 ${percentile(all, 99).toFixed(1)} ms; everybody served ${served.toFixed(0)} ms after`;
  return `  ${kind === null ? 'nobody, to compare' : STRANGERS[kind]}\n${lines.join('\n')}\n    ${last}\n`;
}

/** @param kinds of strangers to try; none for all */
export async function benchStrangers(workspace: Workspace, kinds: readonly string[]): Promise<void> {
  const log = openSync(join(workspace.directory, 'log'), 'w');
  const running = await bringUp(workspace, () => undefined, log);
  try {
    const payload = join(workspace.directory, 'sign-cert.json');
    writeFileSync(payload, largeSignCert(workspace));
    process.stdout.write(
      `attested GetKey every ${EVERY_MS.kept} ms, or ${EVERY_MS.new} ms on new connections, while one stranger of low priority has\n`,
    );
    const chosen = (Object.keys(STRANGERS) as Stranger[]).filter((kind) => kinds.length === 0 || kinds.includes(kind));
    for (const kind of [null, ...chosen]) process.stdout.write(await during(running.system, kind, payload));
  } finally {
    await running.stop();
    closeSync(log);
  }
}
