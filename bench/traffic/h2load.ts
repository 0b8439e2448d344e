// Loads made by nghttp2's h2load. A client in Node costs as much as the agent, so it cannot keep the agent busy.
import { execFile, spawnSync } from 'node:child_process';
import { randomUUID } from 'node:crypto';
import { mkdtempSync, writeFileSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { promisify } from 'node:util';
import type { Load } from '../rpc/rounds.ts';

const CONNECTIONS = 32;
/** Each connection of one h2load begins at the first address of its list, so new names take a process for each. */
const NAMING_PROCESSES = 4;
const SILENCE_SECONDS = 30;

/** @throws Error when h2load is not installed */
export function requireH2load(): void {
  if (spawnSync('h2load', ['--version']).error !== undefined)
    throw new Error('--traffic needs h2load on the PATH. On Debian: apt-get install nghttp2-client');
}

/** One method of prpc, with the same JSON body each time. */
export function jsonLoad(socket: string, method: string, json: string): Load {
  const request = ['--h1', '-H', 'content-type: application/json', '-d', fileBeside(socket, json)];
  return async (calls) => void (await h2load(socket, calls, CONNECTIONS, [...request, `http://localhost/${method}`]));
}

/** GetKey for names that no server has seen. They are in the query, because h2load sends only one body. */
export function newNamesLoad(socket: string): Load {
  const lists = Array.from({ length: NAMING_PROCESSES }, () => fileBeside(socket, ''));
  return async (calls) => {
    const run = async (list: string, at: number): Promise<void> => {
      const share = Math.floor((calls + at) / NAMING_PROCESSES);
      const addresses = Array.from(
        { length: share },
        () => `http://localhost/GetKey?purpose=bench&path=${randomUUID()}`,
      );
      writeFileSync(list, addresses.join('\n'));
      await h2load(socket, share, 1, ['--h1', '-i', list]);
    };
    await Promise.all(lists.map(run));
  };
}

/**
 * A gRPC method whose response has a constant length. h2load does not read trailers, and a failed call has status 200
 * too. It has no message, though, so the bytes that were received tell whether every call succeeded.
 */
export function grpcLoad(
  socket: string,
  headers: Readonly<Record<string, string>>,
  path: string,
  body: Uint8Array,
): Load {
  const fields = Object.entries(headers).flatMap(([name, value]) => ['-H', `${name}: ${value}`]);
  const request = [...fields, '-d', fileBeside(socket, body), `http://localhost${path}`];
  let each: number | undefined;
  return async (calls) => {
    each ??= await h2load(socket, 1, 1, request);
    const bytes = await h2load(socket, calls, CONNECTIONS, request);
    if (each === 0 || bytes !== each * calls)
      throw new Error(`${path}: ${calls} calls got ${bytes} bytes of messages, and the first call got ${each}`);
  };
}

function fileBeside(socket: string, content: string | Uint8Array): string {
  const file = join(mkdtempSync(join(dirname(socket), 'h2load-')), 'input');
  writeFileSync(file, content);
  return file;
}

/**
 * @returns the bytes in the bodies of all responses
 * @throws Error unless every call was answered with a status of 2xx
 */
async function h2load(socket: string, calls: number, connections: number, request: readonly string[]): Promise<number> {
  const load = ['-n', calls, '-c', Math.min(connections, calls), '-N', SILENCE_SECONDS].map(String);
  const { stdout } = await promisify(execFile)('h2load', [...load, '-B', `unix:${socket}`, ...request]);
  if (!stdout.includes(` ${calls} succeeded,`) || !stdout.includes(`status codes: ${calls} 2xx,`)) {
    const counts = stdout.match(/^(requests|status codes): .*/gm) ?? [stdout];
    throw new Error(`not every call succeeded: ${request.at(-1)}\n${counts.join('\n')}`);
  }
  return Number(/\((\d+)\) data$/m.exec(stdout)?.[1]);
}
