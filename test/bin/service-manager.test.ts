import { expect, test } from 'vitest';
import { SILENT } from '../../src/lib/log/log.ts';
import { rustLogLevel } from '../../src/daemon/rust-log.ts';
import { findServiceManager } from '../../src/daemon/service-manager.ts';

function find(environment: Record<string, string | undefined>) {
  const sent: [string, string][] = [];
  const native = {
    inheritedListener: ({ fd }: { fd: number }) => {
      if (fd === 4) throw new Error('a TCP socket');
      return { path: `/run/${fd}.sock` };
    },
    sendDatagram: ({ address, message }: Record<'address' | 'message', Uint8Array>) =>
      void sent.push([Buffer.from(address).toString(), Buffer.from(message).toString()]),
  };
  return { manager: findServiceManager(environment, SILENT, () => native), sent };
}

test('sockets keep their places, and children of this process get nothing', () => {
  const environment = { LISTEN_PID: String(process.pid), LISTEN_FDS: '3', LISTEN_FDNAMES: 'a:b:c', HOME: '/root' };
  expect(find(environment).manager.sockets).toEqual([
    { fd: 3, path: '/run/3.sock' },
    null,
    { fd: 5, path: '/run/5.sock' },
  ]);
  expect(environment).toEqual({ HOME: '/root' });
});

test('what was meant for another process is not taken', () => {
  const { manager } = find({ LISTEN_PID: '1', LISTEN_FDS: '2', WATCHDOG_PID: '1', WATCHDOG_USEC: '30000000' });
  expect([manager.sockets, manager.watchdogMs]).toEqual([[], null]);
  expect(find({ WATCHDOG_PID: String(process.pid), WATCHDOG_USEC: '30000000' }).manager.watchdogMs).toBe(30_000);
});

test('notifications go to the socket named, also to an abstract one; without one nowhere', () => {
  for (const [name, address] of [
    ['/run/notify', '/run/notify'],
    ['@notify', '\0notify'],
  ] as const) {
    const { manager, sent } = find({ NOTIFY_SOCKET: name });
    manager.notify('READY=1');
    expect(sent).toEqual([[address, 'READY=1']]);
  }
  find({}).manager.notify('READY=1');
});

test.each([
  [undefined, null],
  ['', null],
  ['warn', 'warn'],
  ['INFO,rocket=off', 'info'],
  ['hyper=debug,off', 'silent'],
  ['hyper=debug', null],
])('RUST_LOG=%s sets the level %s', (text, level) => {
  expect(rustLogLevel(text)).toBe(level);
});
