// A program that cuts and stops real connections, and prints what each side saw. The tests bundle it, to run it on each Node.
// It has no listener that a program of 0.6 could do without, so an unheard error ends it.
import { once } from 'node:events';
import * as http2 from 'node:http2';
import * as https from 'node:https';
import type { AddressInfo } from 'node:net';
import type { Readable, Writable } from 'node:stream';
import { text } from 'node:stream/consumers';
import { setTimeout as delay } from 'node:timers/promises';
import * as nodeTls from 'node:tls';
import { type MutualTls, mutualTls } from '../../../sdk/typescript/src/index.ts';

const [scenario = '', endpoint = '', appId = ''] = process.argv.slice(2);
const [PEERS, HOST] = [[appId], '127.0.0.1'];

type Handler = (input: Readable, output: Writable) => void;
interface Exchange {
  readonly input: Promise<Readable>;
  readonly output: Writable;
}
interface Protocol {
  server(handle: Handler): nodeTls.Server;
  open(tls: MutualTls, port: number): Exchange;
}

function openHttp1(tls: MutualTls, port: number): Exchange {
  const output = https.request({ host: HOST, port, method: 'POST', ...tls.clientOptions(PEERS) });
  output.flushHeaders();
  return { output, input: once(output, 'response').then(([response]) => response) };
}

const sessions = new Map<number, http2.ClientHttp2Session>();
function openHttp2(tls: MutualTls, port: number): Exchange {
  let session = sessions.get(port);
  if (!session || session.closed || session.destroyed)
    sessions.set(port, (session = http2.connect(`https://${HOST}:${port}`, tls.clientOptions(PEERS))));
  if (scenario === 'stop' && session.listenerCount('error') === 0) session.on('error', () => {});
  const stream = session.request({ ':method': 'POST' });
  return { output: stream, input: Promise.resolve(stream) };
}

const HTTP = {
  'HTTP/1.1': { server: (handle) => https.createServer(handle), open: openHttp1 },
  'HTTP/1.1 of an HTTP/2 server': {
    server: (handle) => http2.createSecureServer({ allowHTTP1: true }, handle),
    open: openHttp1,
  },
  'HTTP/2': { server: (handle) => http2.createSecureServer({}, handle), open: openHttp2 },
  'HTTP/2 of another library': {
    server(handle) {
      const inner = http2.createServer().on('stream', (stream: http2.ServerHttp2Stream) => {
        stream.respond();
        handle(stream, stream);
      });
      return nodeTls.createServer({ ALPNProtocols: ['h2'] }, (socket) => inner.emit('connection', socket));
    },
    open: openHttp2,
  },
} satisfies Record<string, Protocol>;

const ALL: Record<string, Protocol> = {
  ...HTTP,
  'HTTP/1.1 without a length': {
    server: (handle) =>
      https.createServer((request, response) => {
        response.removeHeader('transfer-encoding');
        handle(request, response);
      }),
    open: openHttp1,
  },
  TLS: {
    server: (handle) => nodeTls.createServer((socket) => handle(socket, socket)),
    open(tls, port) {
      const socket = tls.connect({ host: HOST, port }, PEERS);
      return { output: socket, input: Promise.resolve(socket) };
    },
  },
};

async function start(protocol: Protocol, handle: Handler): Promise<Record<Cutter, MutualTls> & { port: number }> {
  const [server, client] = [await mutualTls({ endpoint }), await mutualTls({ endpoint })];
  const listener = server.secure(protocol.server(handle), PEERS).listen(0, HOST);
  await once(listener, 'listening');
  return { server, client, port: (listener.address() as AddressInfo).port };
}

/** As the simplest reader sees it, which has no listener for errors. */
const outcomeOf = (input: Readable): Promise<string> =>
  new Promise((resolve) => {
    input.on('end', () => resolve('end'));
    input.on('close', () => setImmediate(() => resolve(input.errored ? 'error' : 'close')));
  });

type Cutter = 'server' | 'client';

/** Both sides send without an end. With `isBusy`, data is under way at the cut. */
async function cutExchange(protocol: Protocol, cutter: Cutter, isBusy: boolean): Promise<string[]> {
  const sides: { input: Readable; output: Writable; outcome: Promise<string> }[] = [];
  const join: Handler = (input, output) => void sides.push({ input, output, outcome: outcomeOf(input) });
  const ends = await start(protocol, (input, output) => {
    join(input.resume(), output);
    output.write('row');
  });
  const { input, output } = protocol.open(ends.client, ends.port);
  output.write('row');
  const received = await input;
  await once(received, 'data');
  join(received, output);
  await delay(20);
  if (isBusy) sides[cutter === 'server' ? 0 : 1]?.output.write('row');
  if (isBusy) await new Promise((resolve) => process.nextTick(resolve));
  ends[cutter].close();
  return Promise.all(sides.map(({ outcome }) => outcome));
}

/** A client that has ended its request reads slowly, so every buffer is full at the cut. */
async function cutDownload(protocol: Protocol, cutter: Cutter): Promise<string[]> {
  const ends = await start(protocol, (input, output) => {
    Object.assign(input, { allowHalfOpen: true }).resume();
    output.write(Buffer.alloc(2 ** 23));
  });
  const { input, output } = protocol.open(ends.client, ends.port);
  output.end('request');
  const received = await input;
  await once(received, 'readable');
  const outcome = outcomeOf(received);
  await delay(20);
  ends[cutter].close();
  await delay(20);
  received.resume();
  return [await outcome];
}

/** Nothing was sent yet, so the client cannot tell the cut from a refusal. */
async function cutSilence(cutter: Cutter): Promise<string[]> {
  const outcomes: Promise<string>[] = [];
  const ends = await start(ALL['TLS'] as Protocol, (input) => outcomes.push(outcomeOf(input.resume())));
  outcomes.push(outcomeOf(ends.client.connect({ host: HOST, port: ends.port }, PEERS).resume()));
  while (outcomes.length < 2) await delay(5);
  ends[cutter].close();
  return Promise.all(outcomes);
}

/** The connection has served a call, and waits for the next. Its cut has no outcome, but must not end this program. */
async function cutIdle(protocol: Protocol, cutter: Cutter): Promise<void> {
  const ends = await start(protocol, (input, output) => input.resume().on('end', () => output.end('row')));
  const { input, output } = protocol.open(ends.client, ends.port);
  output.end();
  await text(await input);
  await delay(20);
  ends[cutter].close();
}

async function cuts(): Promise<Record<string, string[]>> {
  const seen: Record<string, string[]> = {};
  for (const protocol of Object.values(HTTP))
    for (const cutter of ['server', 'client'] as const) await cutIdle(protocol, cutter);
  for (const cutter of ['server', 'client'] as const) seen[`TLS, unused, by the ${cutter}`] = await cutSilence(cutter);
  for (const [name, protocol] of Object.entries(ALL))
    for (const cutter of ['server', 'client'] as const) {
      seen[`${name}, quiet, by the ${cutter}`] = await cutExchange(protocol, cutter, false);
      seen[`${name}, busy, by the ${cutter}`] = await cutExchange(protocol, cutter, true);
      seen[`${name}, slow, by the ${cutter}`] = await cutDownload(protocol, cutter);
    }
  return seen;
}

/** All run at once, until the certificate ends. */
async function expiry(): Promise<Record<string, string[]>> {
  const download = async ([name, protocol]: [string, Protocol]): Promise<[string, string[]]> => {
    const ends = await start(protocol, (input, output) => {
      const rows = setInterval(() => output.write('row'), 5);
      output.on('close', () => clearInterval(rows));
      input.resume();
    });
    const received = await protocol.open(ends.client, ends.port).input;
    await once(received, 'data');
    return [name, [await outcomeOf(received)]];
  };
  return Object.fromEntries(await Promise.all(Object.entries(ALL).map(download)));
}

/** Ends this program at the error of a cut, which the test then expects at its own socket. */
async function exit(): Promise<never> {
  const tls = await mutualTls({ endpoint });
  const socket = tls.connect({ host: HOST, port: Number(process.env['PEER_PORT']) }, PEERS);
  return new Promise(() => socket.on('error', () => process.stdout.write('{}') && process.exit()));
}

/** The server has sent all and stopped before the client has read much. */
async function slowReaders(): Promise<Record<string, number>> {
  const read = async (protocol: Protocol, end: 'shutdown' | 'close'): Promise<number> => {
    const sent = Promise.withResolvers<void>();
    const ends = await start(protocol, (input, output) => {
      input.resume();
      output.write(Buffer.alloc(1000), () => setTimeout(() => output.end(Buffer.alloc(9000), sent.resolve), 20));
    });
    const { input, output } = protocol.open(ends.client, ends.port);
    output.end();
    let length = 0;
    for await (const chunk of await input) {
      if (length === 0) {
        // Unlike `shutdown`, `close` does not wait for the answer to be sent.
        if (end === 'close') await sent.promise.then(() => delay(200));
        await ends.server[end]();
        await delay(200);
      }
      length += chunk.length;
    }
    return length;
  };
  const seen: Record<string, number> = {};
  for (const [name, protocol] of Object.entries(HTTP))
    for (const end of ['shutdown', 'close'] as const) seen[`${name}, ${end}`] = await read(protocol, end);
  return seen;
}

async function stopUnderLoad(protocol: Protocol): Promise<object> {
  const answer = 'x'.repeat(100_000);
  const count = { accepted: 0, answered: 0 };
  let stopping: Promise<boolean> | undefined;
  const ends = await start(protocol, (input, output) => {
    input.resume();
    setTimeout(() => output.end(answer), count.accepted++ % 30);
    if (count.accepted === 100) stopping = ends.server.shutdown({ timeoutMs: 30_000 });
  });
  let isStopped = false;
  const callers = Array.from({ length: 20 }, async () => {
    for (let isLast = false; !isLast; isLast = isStopped) {
      const { input, output } = protocol.open(ends.client, ends.port);
      output.on('error', () => {}).end();
      if ((await input.then(text).catch(() => delay(5))) === answer) count.answered++;
    }
  });
  while (count.accepted < 100) await delay(5);
  const isDrained = await stopping;
  isStopped = true;
  await Promise.all(callers);
  return { isDrained, lost: count.accepted - count.answered };
}

async function stop(): Promise<Record<string, object>> {
  const seen: Record<string, object> = {};
  for (const [name, protocol] of Object.entries(HTTP)) seen[name] = await stopUnderLoad(protocol);
  return seen;
}

const seen = await { cuts, expiry, exit, slowReaders, stop }[scenario as 'cuts']();
process.stdout.write(JSON.stringify(seen), () => process.exit());
