import { once } from 'node:events';
import { type AddressInfo, createServer } from 'node:net';
import { expect, it, onTestFinished } from 'vitest';
import { eitherCall } from '../../support/kms/either-call.ts';

/** The answer states no length, so only the end of the connection ends it. */
async function answeredWith(body: string, how: 'end' | 'write', timeoutMs?: number) {
  const server = createServer((socket) =>
    socket.on('error', () => undefined).once('data', () => socket[how](`HTTP/1.1 200 OK\r\n\r\n${body}`)),
  );
  await once(server.listen(0, '127.0.0.1'), 'listening');
  onTestFinished(() => void server.close());
  const address = `http://127.0.0.1:${(server.address() as AddressInfo).port}`;
  return eitherCall({ config: null, address, token: null })('SetHandoverWindow', {}, timeoutMs);
}

it.each(['null', '{}'])('takes %s for success', async (body) => {
  expect(await answeredWith(body, 'end')).toEqual({});
});

it.each(['', '{"a":', '<html>', '[]'])('takes "%s" for no success', async (body) => {
  await expect(answeredWith(body, 'end')).rejects.toThrow('may not have been carried out');
});

it('reports the deadline when the answer does not end', async () => {
  await expect(answeredWith('null', 'write', 300)).rejects.toThrow('does not answer within');
});
