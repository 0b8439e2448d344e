// The SDK's fetch beside Node's own, on the same responses.
import { once } from 'node:events';
import { createServer as createPlainServer, type RequestListener, type ServerResponse } from 'node:http';
import { createServer } from 'node:https';
import type { AddressInfo } from 'node:net';
import { brotliCompressSync, constants, deflateRawSync, deflateSync, gzipSync, zstdCompressSync } from 'node:zlib';
import { expect, it, onTestFinished } from 'vitest';
import { application, ORDERS, PAYMENTS } from '../support/sdk/svid-agent.ts';
import { listen, until } from '../support/sdk/tls-protocols.ts';

const TEXT = Array.from({ length: 50_000 }, (_, index) => index).join();
const ENCODERS = [
  ['gzip', gzipSync],
  ['X-Gzip', gzipSync],
  ['deflate', deflateSync],
  ['deflate', deflateRawSync],
  ['br', brotliCompressSync],
  ['zstd', zstdCompressSync],
] as const;

async function urlsOf(listener: RequestListener) {
  const [payments, orders] = [await application(PAYMENTS), await application(ORDERS)];
  const plain = createPlainServer(listener).listen(0, '127.0.0.1');
  onTestFinished(() => void plain.close().closeAllConnections());
  await once(plain, 'listening');
  return {
    ours: orders.tls.createFetch([PAYMENTS]),
    secure: `https://127.0.0.1:${await listen(payments.tls.secure(createServer(listener), [ORDERS]))}`,
    plain: `http://127.0.0.1:${(plain.address() as AddressInfo).port}`,
  };
}

it("gives what Node's fetch gives, for whole, empty, cut and wrong bodies", async () => {
  const wide = { params: { [constants.ZSTD_c_windowLog]: 24 } };
  const cases: (readonly [encoding: string, what: string, body: Buffer])[] = [
    ...ENCODERS.flatMap(([encoding, encode]) => {
      const whole = encode(TEXT);
      const bodies = { whole, empty: Buffer.of(), cut: whole.subarray(0, -4), wrong: Buffer.alloc(99, 0xff) };
      return Object.entries(bodies).map(([what, body]) => [encoding, what, body] as const);
    }),
    ['deflate, zstd', 'whole', zstdCompressSync(deflateRawSync(TEXT))],
    ['deflate', 'followed by other bytes', Buffer.concat([deflateSync(TEXT), Buffer.from('more')])],
    ['zstd', 'with too wide a window', zstdCompressSync(Buffer.alloc(9 << 20), wide)],
    ['gzip, other', 'unknown', gzipSync(TEXT)],
    [Array(6).fill('gzip').join(), 'too many', gzipSync(TEXT)],
  ];
  const { ours, secure, plain } = await urlsOf(({ url = '' }, response) => {
    const [encoding = '', , body] = cases[Number(url.slice(1))] ?? [];
    response.writeHead(200, { 'content-encoding': encoding }).end(body);
  });
  const outcome = (response: Promise<Response>): Promise<string> =>
    response
      .then((answer) => answer.text())
      .then(
        (text) => (text === TEXT ? 'the text' : `${text.length} characters`),
        ({ name }: Error) => name,
      );
  for (const [index, [encoding, what]] of cases.entries()) {
    const expected = await outcome(fetch(`${plain}/${index}`));
    expect.soft(await outcome(ours(`${secure}/${index}`)), `${encoding}, ${what}`).toBe(expected);
    if (what === 'whole') expect(expected).toBe('the text');
  }
});

it.each(ENCODERS)(
  'a body in %s fails if its connection breaks, and frees it if it is cancelled',
  async (encoding, encode) => {
    const open: ServerResponse[] = [];
    const { ours, secure } = await urlsOf((_, response) => {
      response.writeHead(200, { 'content-encoding': encoding }).write(encode(TEXT).subarray(0, 200));
      open.push(response);
    });
    const broken = await ours(secure);
    open[0]?.destroy();
    await expect(broken.text()).rejects.toThrow('terminated');
    await (await ours(secure)).body?.cancel();
    await until(() => open[1]?.destroyed);
  },
);
