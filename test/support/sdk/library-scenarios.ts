// A program that calls itself with fetch and grpc-js, and prints each outcome.
// Arguments: the agent's socket, its application's id, and the id of another application.
import { once } from 'node:events';
import { createServer } from 'node:https';
import type { AddressInfo, Server } from 'node:net';
import * as grpc from '@grpc/grpc-js';
import { mutualTls } from '../../../sdk/typescript/src/index.ts';

const [endpoint, own, other] = process.argv.slice(2);
const encode = (text: string): Buffer => Buffer.from(text);

async function addressOf(server: Server): Promise<string> {
  await once(server.listen(0, '127.0.0.1'), 'listening');
  return `127.0.0.1:${(server.address() as AddressInfo).port}`;
}

async function main(): Promise<void> {
  const tls = await mutualTls({ endpoint });
  const web = createServer((request, response) => {
    if (request.url === '/moved') response.writeHead(307, { location: '/' }).end();
    else if (request.url === '/part') response.write('part');
    else request.pipe(response);
  });
  const url = `https://${await addressOf(tls.secure(web, [own]))}`;
  const fetch = tls.createFetch([own]);
  const textOf = (call: Promise<Response>): Promise<unknown> =>
    call.then((response) => response.text()).catch(({ name }: Error) => name);

  const server = new grpc.Server();
  const ask: grpc.handleUnaryCall<string, string> = (call, answer) =>
    call.request === 'cut' ? tls.close() : answer(null, tls.peerOfCall(call).app_id);
  server.register('/test.Who/Ask', ask, encode, String, 'unary');
  const target = await addressOf(tls.grpcListener(grpc, server, [own]));
  const askAs = (peer: string | undefined, text = 'who'): Promise<unknown> =>
    new Promise((resolve) => {
      const client = new grpc.Client(target, tls.grpcCredentials(grpc, [peer]), { 'grpc.enable_http_proxy': 0 });
      client.makeUnaryRequest('/test.Who/Ask', encode, String, text, (error, id) => resolve(error?.code ?? id));
    });

  const abort = new AbortController();
  const outcomes = {
    grpc: await askAs(own),
    grpcToAnother: await askAs(other),
    stream: await textOf(fetch(url, { method: 'POST', body: new Blob(['a stream']).stream(), duplex: 'half' })),
    redirect: await textOf(fetch(new Request(`${url}/moved`, { method: 'PUT', body: 'sent twice' }))),
    toAnother: await textOf(tls.createFetch([other])(url)),
    aborted: await textOf(fetch(`${url}/part`, { signal: abort.signal }).finally(() => abort.abort())),
    cut: await fetch(`${url}/part`).then((open) => Promise.all([textOf(Promise.resolve(open)), askAs(own, 'cut')])),
  };
  process.stdout.write(JSON.stringify(outcomes));
  server.forceShutdown();
  web.close();
}

void main();
