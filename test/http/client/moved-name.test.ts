import { once } from 'node:events';
import { type AddressInfo, createServer, Socket } from 'node:net';
import { expect, it, onTestFinished, vi } from 'vitest';
import { KnownNames } from '../../../src/http/client/known-names.ts';
import { addressesOf, nameHasMoved, openSocket } from '../../../src/http/client/open-connection.ts';

/** Until the test ends, connections take their addresses from the returned function. */
function ownLookup() {
  const lookUp = vi.fn<() => Promise<string[]>>();
  const names = new KnownNames(lookUp);
  const [find, hasLeft] = [names.addressesOf.bind(names), names.hasLeft.bind(names)];
  vi.spyOn(KnownNames.prototype, 'addressesOf').mockImplementation(find);
  vi.spyOn(KnownNames.prototype, 'hasLeft').mockImplementation(hasLeft);
  return lookUp;
}

it('a name has moved only once an answer lacks the address of the connection', async () => {
  const server = createServer().listen(0, '127.0.0.1');
  await once(server, 'listening');
  onTestFinished(() => void server.close());
  const [host, { port }, { signal }] = ['localhost', server.address() as AddressInfo, new AbortController()];
  const lookUp = ownLookup().mockResolvedValue(['127.0.0.1']);
  const socket = await openSocket({ host, port, scheme: 'http' }, { signal });
  onTestFinished(() => void socket.destroy());

  let time = performance.now();
  vi.spyOn(performance, 'now').mockImplementation(() => time);
  const hasMovedAfter = async (answer: () => Promise<string[]>): Promise<boolean> => {
    time += 60_000;
    lookUp.mockImplementation(answer);
    await addressesOf(host, signal);
    return nameHasMoved(socket);
  };
  expect(await hasMovedAfter(async () => ['127.0.0.2', '127.0.0.1'])).toBe(false);
  expect(await hasMovedAfter(() => Promise.reject(new Error('no name server answers')))).toBe(false);
  expect(await hasMovedAfter(async () => ['127.0.0.2'])).toBe(true);
  expect(nameHasMoved(new Socket()), 'a unix socket has no name').toBe(false);
  expect(lookUp).toHaveBeenCalledTimes(4);
});
