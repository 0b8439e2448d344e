import { once } from 'node:events';
import { connect, createServer, type Server, type Socket } from 'node:net';
import { join } from 'node:path';
import { expect, onTestFinished, test } from 'vitest';
import { loadNative } from '../../src/native/loader.ts';
import { scratch } from '../support/native/addon.ts';

const native = loadNative();

/** Its descriptor, for which Node has no public access. */
function descriptorOf(socket: Socket | Server): number {
  const { _handle: handle } = socket as unknown as { readonly _handle: { readonly fd: number } };
  return handle.fd;
}

async function listening(where: string | number): Promise<Server> {
  const server = createServer((socket) => socket.destroy()).listen(where);
  onTestFinished(() => void server.close());
  await once(server, 'listening');
  return server;
}

test('a listening unix socket is known by its path, an abstract one has none', async () => {
  const path = join(await scratch(), 'socket');
  expect(native.inheritedListener({ fd: descriptorOf(await listening(path)) })).toEqual({ path });
  const abstract = await listening(`\0dstack-test-${process.pid}`);
  expect(native.inheritedListener({ fd: descriptorOf(abstract) })).toEqual({ path: '' });
});

test('any other descriptor is refused', async () => {
  const path = join(await scratch(), 'socket');
  await listening(path);
  const client = connect(path);
  await once(client, 'connect');
  for (const [fd, errno] of [
    [descriptorOf(await listening(0)), 91],
    [descriptorOf(client), 91],
    [1_000_000, 9],
  ] as const)
    expect(() => native.inheritedListener({ fd })).toThrow(
      expect.objectContaining({ code: 'DEVICE_FAILED', cause: expect.objectContaining({ errno }) }),
    );
  client.destroy();
});
