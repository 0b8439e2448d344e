import { once } from 'node:events';
import { mkdtempSync, rmSync } from 'node:fs';
import { createServer } from 'node:http';
import { createServer as createHttp2Server } from 'node:http2';
import type { Server } from 'node:net';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { expect, it, type TestContext } from 'vitest';
import { grpcLoad, jsonLoad, newNamesLoad } from '../../bench/traffic/h2load.ts';
import { bench, CHECKOUT } from '../support/bench.ts';
import { requireProgram } from '../support/require-program.ts';

/** @returns the path of the socket */
async function listening(context: TestContext, server: Server): Promise<string> {
  requireProgram(context, 'h2load');
  const folder = mkdtempSync(join(tmpdir(), 'dstack-h2load-'));
  context.onTestFinished(() => {
    server.close();
    rmSync(folder, { recursive: true });
  });
  await once(server.listen(join(folder, 'socket')), 'listening');
  return join(folder, 'socket');
}

it('compares every call and the memory with a checkout, and judges each figure', async (context) => {
  requireProgram(context, 'h2load');
  const { bounds } = await bench('--traffic', '--against', CHECKOUT, '--seconds', '0.01');
  expect(bounds).toEqual({
    'GetKey, same name': 1.1,
    'Sign secp256k1': 1.1,
    Info: 1.1,
    Version: 1.1,
    GetQuote: 1.1,
    GetTlsKey: 1.1,
    'GetTlsKey with evidence': 1.1,
    'GetKey, new names': 1.1,
    'gRPC GetKey : bare Connect': 1.3,
    'MiB under load, agent, highest': 135,
    'highest memory, agent': 1.1,
    'KMS GetAppKey, kept alive': 1.1,
    'KMS GetAppKey, new connection': 1.1,
    'MiB under load, KMS, highest': 130,
    'highest memory, KMS': 1.1,
  });
}, 180_000);

it('asks for no name twice', async (context) => {
  const names: unknown[] = [];
  const server = createServer((request, response) => {
    names.push(new URL(request.url ?? '', 'http://localhost').searchParams.get('path'));
    response.end();
  });
  const load = newNamesLoad(await listening(context, server));
  await load(101);
  await load(101);
  expect([names.length, new Set(names).size]).toEqual([202, 202]);
});

it('fails when one call of prpc is refused', async (context) => {
  let calls = 0;
  const server = createServer((request, response) => {
    request.resume().on('end', () => response.writeHead(++calls === 150 ? 400 : 200).end('{}'));
  });
  const load = jsonLoad(await listening(context, server), 'Info', '{}');
  await load(100);
  await expect(load(100)).rejects.toThrow(/not every call succeeded[^]*99 2xx, 0 3xx, 1 4xx/);
});

it('fails when one call of gRPC is refused, although its HTTP status is 200', async (context) => {
  let calls = 0;
  const server = createHttp2Server((request, response) => {
    request.resume().on('end', () => {
      if (++calls === 150) response.writeHead(200, { 'grpc-status': '3' }).end();
      else response.end(Buffer.alloc(5));
    });
  });
  const load = grpcLoad(await listening(context, server), {}, '/Service/Method', new Uint8Array(5));
  await load(100);
  await expect(load(100)).rejects.toThrow('100 calls got 495 bytes of messages, and the first call got 5');
});
