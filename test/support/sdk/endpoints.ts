// The attestation endpoint of each SDK in a process of its own. Each server prints its port, then `asked` for each
// request that its endpoint has taken, and `left` for each caller who has hung up.
import { spawn } from 'node:child_process';
import { randomBytes } from 'node:crypto';
import { once } from 'node:events';
import { type IncomingMessage, request, type RequestOptions } from 'node:http';
import { join } from 'node:path';
import { createInterface } from 'node:readline';
import { text } from 'node:stream/consumers';
import { expect, onTestFinished, type TestContext } from 'vitest';
import { rootOf, SITE_MARK, siteReportData } from '../../../src/lib/crypto/site-statement.ts';
import { hex } from '../../../src/lib/encoding/hex.ts';
import { bytes } from '../agent-fixture.ts';
import { startFakeServer } from '../http-fake.ts';
import { requireProgram } from '../require-program.ts';
import { agentDirectory } from '../running-agent.ts';
import { rustProgram } from './three-sdks.ts';
import { until } from './tls-protocols.ts';

export const ENDPOINT_SDKS = ['TypeScript', 'Python', 'Rust'] as const;
export type EndpointSdk = (typeof ENDPOINT_SDKS)[number];

export interface EndpointReply {
  readonly status: number;
  readonly headers: IncomingMessage['headers'];
  readonly text: string;
  readonly json: {
    readonly attestation?: string;
    readonly site?: { keys: string[]; size: number; index: number; path: string[] };
    readonly [name: string]: unknown;
  };
}

export interface Endpoint {
  readonly port: number;
  ask(query: string, options?: RequestOptions): Promise<EndpointReply>;
  /** Waits until the server has printed that word so often. */
  heard(word: 'asked' | 'left', times: number): Promise<void>;
  stderr(): string;
}

interface EndpointSetUp {
  readonly certificates?: readonly string[];
  readonly generation?: 'v0' | 'v1';
  /** A command that starts the server. */
  readonly wrapper?: readonly string[];
}

export async function startEndpoint(
  context: TestContext,
  sdk: EndpointSdk,
  socket: string,
  { certificates = [], generation = 'v0', wrapper = [] }: EndpointSetUp = {},
): Promise<Endpoint> {
  const [program = '', ...words] = [...wrapper, ...(await serverOf(context, sdk))];
  const env = { ...process.env, PYTHONPATH: join(import.meta.dirname, '../../../sdk/python') };
  const child = spawn(program, [...words, generation, socket, ...certificates], { env });
  onTestFinished(() => void child.kill());
  const lines: string[] = [];
  let stderr = '';
  createInterface(child.stdout).on('line', (line) => lines.push(line));
  child.stderr.on('data', (chunk: Buffer) => (stderr += chunk.toString()));
  await until(() => lines.length > 0 || child.exitCode !== null);
  const port = Number(lines[0] ?? expect.fail(stderr));
  return {
    port,
    async ask(query, options = {}) {
      const asking = request({ host: '127.0.0.1', port, path: `/attestation${query}`, agent: false, ...options });
      const [response] = (await once(asking.end(), 'response')) as [IncomingMessage];
      const body = await text(response);
      return {
        status: response.statusCode ?? 0,
        headers: response.headers,
        text: body,
        json: JSON.parse(body || '{}'),
      };
    },
    heard: (word, times) => until(() => lines.filter((line) => line === word).length >= times),
    stderr: () => stderr,
  };
}

async function serverOf(context: TestContext, sdk: EndpointSdk): Promise<[string, ...string[]]> {
  if (sdk === 'TypeScript') return [process.execPath, join(import.meta.dirname, 'endpoint-server.mjs')];
  if (sdk === 'Rust') return [await rustProgram(context, 'endpoint-server')];
  requireProgram(context, 'python3');
  return ['python3', '-B', '-u', join(import.meta.dirname, 'endpoint_server.py')];
}

export const newSiteChallenge = (): string => hex(Buffer.concat([SITE_MARK, randomBytes(24)]));

/** What the evidence of this reply must hold, as the services compute it. */
export function statementIn(
  { json: { site }, text: body }: Pick<EndpointReply, 'json' | 'text'>,
  challenge: string,
): string {
  const { keys, path, ...place } = site ?? expect.fail(`no site in ${body.slice(0, 200)}`);
  const root = rootOf(bytes(challenge), { ...place, path: path.map(bytes) }) ?? expect.fail('the path fits no tree');
  return hex(siteReportData(keys.map(bytes), root));
}

export interface HeldAgent {
  readonly socket: string;
  /** The messages that it has got. */
  readonly calls: Readonly<Record<string, string>>[];
  /** Answers what waits. Later calls wait again, unless `always` is set. */
  release(always?: 'always'): void;
}

/** An agent like upstream's, which reads only `report_data`. Its evidence is those bytes, and waits for the test. */
export async function startHeldAgent(): Promise<HeldAgent> {
  const socket = agentDirectory().dstackSock;
  const server = await startFakeServer(socket);
  onTestFinished(server.close);
  const calls: Record<string, string>[] = [];
  const waiting: (() => void)[] = [];
  let isOpen = false;
  const release = (always?: 'always'): void => {
    isOpen ||= always !== undefined;
    for (const answer of waiting.splice(0)) answer();
  };
  server.respond = (_, response, body) => {
    const message = JSON.parse(body) as Record<string, string>;
    calls.push(message);
    waiting.push(() => response.end(JSON.stringify({ attestation: (message['report_data'] ?? '').padEnd(128, '0') })));
    if (isOpen) release();
  };
  return { socket, calls, release };
}
