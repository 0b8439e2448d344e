import { createHash } from 'node:crypto';
import { mkdir, open, readFile, stat, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { describe, expect, test, vi } from 'vitest';
import {
  createRuntimeEventLog,
  type RuntimeEventLog,
  type RuntimeEventPaths,
} from '../../src/attester/runtime-events.ts';
import type { RuntimeEvent } from '../../src/attestation/evidence/attestation.ts';
import { replayRuntimeEvents } from '../../src/attestation/event-log/replay.ts';
import { EvidenceSourceError } from '../../src/lib/errors/evidence-source-error.ts';
import { loadNative } from '../../src/native/loader.ts';
import { scratch } from '../support/native/addon.ts';
import { holdLock } from '../support/native/hold-lock.ts';
import { requireProgram } from '../support/require-program.ts';
import { refusedWith } from '../support/refused-with.ts';

const native = loadNative();

interface Machine {
  readonly paths: RuntimeEventPaths;
  readonly log: RuntimeEventLog;
  /** Digests the register was extended with. */
  readonly digests: Uint8Array[];
  readonly register: () => Uint8Array;
  refuse: Error | null;
}

async function machine({ version = '1', lockDeadlineMs = 2000, delayMs = 0 } = {}): Promise<Machine> {
  const folder = await scratch();
  const paths = {
    log: join(folder, 'runtime_events.log'),
    version: join(folder, 'runtime_event_version'),
    lock: join(folder, 'runtime_event.lock'),
  };
  if (version !== '') await writeFile(paths.version, version);
  let register: Uint8Array = new Uint8Array(48);
  const made: Machine = {
    paths,
    digests: [],
    refuse: null,
    register: () => register,
    log: createRuntimeEventLog({
      native,
      paths,
      lockDeadlineMs,
      turnDeadlineMs: 5000,
      maxWaiting: 64,
      extend: async (digest) => {
        if (delayMs > 0) await new Promise((resolve) => setTimeout(resolve, delayMs));
        if (made.refuse !== null) throw made.refuse;
        made.digests.push(digest);
        register = createHash('sha384').update(register).update(digest).digest();
      },
    }),
  };
  return made;
}

const text = (path: string): Promise<string> => readFile(path, 'utf8');

describe('run-time events', () => {
  test('a V1 event extends the register with its SHA-384 digest, then stands in the log', async () => {
    const { log, paths, digests } = await machine();
    await log.emit('app-id', Buffer.from('deadbeef', 'hex'));
    // notes/attestation.md section 2.3
    expect(Buffer.from(digests[0] ?? []).toString('hex')).toBe(
      '67b4be4efed0893cfa2bb1d35dca209ad8348b4c97f980807bcde8b9a0f26398dd0923d6eccb5aa2096d98046da8740f',
    );
    expect(await text(paths.log)).toBe('{"event":"app-id","payload":"3q2+7w=="}\n');
    expect((await stat(paths.log)).mode & 0o777).toBe(0o600);
  });

  test('a V2 event says so', async () => {
    const { log, paths, digests } = await machine({ version: '2' });
    await log.emit('app-id', Buffer.from('deadbeef', 'hex'));
    expect(Buffer.from(digests[0] ?? []).toString('hex')).toBe(
      'baf3bcd15a9ffbd5d96a054080db0d029d44a88cdb7ea9f9ca5953bf7a1d8d91f9a16c6de05de1034f41295e8cec53dc',
    );
    expect(await text(paths.log)).toBe('{"event":"app-id","payload":"3q2+7w==","version":2}\n');
  });

  test('many at once, from two logs on the same files, keep register and log in step', async () => {
    const first = await machine({ delayMs: 1 });
    let register: Uint8Array = new Uint8Array(48);
    const extend = async (digest: Uint8Array): Promise<void> => {
      const before = register;
      await new Promise((resolve) => setImmediate(resolve));
      register = createHash('sha384').update(before).update(digest).digest();
    };
    const logs = [1, 2].map(() =>
      createRuntimeEventLog({
        native,
        paths: first.paths,
        extend,
        lockDeadlineMs: 5000,
        turnDeadlineMs: 10_000,
        maxWaiting: 64,
      }),
    );
    await Promise.all(
      logs.flatMap((log, i) => Array.from({ length: 10 }, (_, j) => log.emit(`event-${i}`, Uint8Array.of(j)))),
    );
    const events = await first.log.read();
    expect(events).toHaveLength(20);
    expect(Buffer.from(replayRuntimeEvents(events, 'sha384'))).toEqual(Buffer.from(register));
    expect(events.filter(({ event }) => event === 'event-1').map(({ payload }) => payload[0])).toEqual([
      0, 1, 2, 3, 4, 5, 6, 7, 8, 9,
    ]);
  });

  test('dstack 0.5 writes no version: its boot events say that setup has run', async () => {
    const { log, paths } = await machine({ version: '' });
    await expect(log.emit('mine', Uint8Array.of(1))).rejects.toMatchObject({ code: 'DEVICE_ABSENT' });
    await writeFile(paths.log, '{"event":"app-id","payload":"3q2+7w=="}\n');
    await log.emit('mine', Uint8Array.of(1));
    expect(await log.read()).toMatchObject([{ event: 'app-id' }, { event: 'mine', version: 1 }]);
  });

  test('no log yet is an empty log', async () => {
    expect(await (await machine()).log.read()).toEqual([]);
  });

  test('what the register refuses is not logged', async () => {
    const made = await machine();
    made.refuse = new EvidenceSourceError('DEVICE_FAILED', 'no');
    await expect(made.log.emit('app-id', Uint8Array.of(1))).rejects.toBe(made.refuse);
    expect(await made.log.read()).toEqual([]);
    made.refuse = null;
    await made.log.emit('app-id', Uint8Array.of(1));
    expect(await made.log.read()).toHaveLength(1);
  });

  test.each([
    ['missing', '', 'DEVICE_ABSENT'],
    ['of another kind', '3', 'DEVICE_FAILED'],
    ['empty', ' ', 'DEVICE_FAILED'],
    ['too long', '1'.repeat(100), 'DEVICE_FAILED'],
  ])('nothing is measured while the version file is %s', async (_, version, code) => {
    const { log, digests } = await machine({ version });
    await expect(log.emit('app-id', Uint8Array.of(1))).rejects.toMatchObject({ code });
    expect(digests).toEqual([]);
  });

  test('nothing is measured when the log cannot be written or read', async () => {
    const unreadable = await machine();
    await mkdir(unreadable.paths.log);
    await expect(unreadable.log.emit('app-id', Uint8Array.of(1))).rejects.toMatchObject({ code: 'DEVICE_FAILED' });
    const spoiled = await machine();
    await writeFile(spoiled.paths.log, 'not json\n');
    await expect(spoiled.log.emit('app-id', Uint8Array.of(1))).rejects.toMatchObject({ code: 'DEVICE_FAILED' });
    await expect(spoiled.log.read()).rejects.toMatchObject({ code: 'DEVICE_FAILED' });
    expect([...unreadable.digests, ...spoiled.digests]).toEqual([]);
  });

  test('a log whose last line lost its end is continued on a new line', async () => {
    const { log, paths } = await machine();
    await writeFile(paths.log, '{"event":"a","payload":""}');
    await log.emit('b', new Uint8Array(0));
    expect(await text(paths.log)).toBe('{"event":"a","payload":""}\n{"event":"b","payload":""}\n');
  });

  test('an event that is not admitted is neither measured nor logged', async () => {
    const { log, digests } = await machine();
    const admit = (events: readonly RuntimeEvent[]): void => {
      if (events.length > 1) throw new RangeError(events.map(({ event }) => event).join());
    };
    await log.emit('first', new Uint8Array(0), admit);
    await expect(log.emit('second', new Uint8Array(0), admit)).rejects.toThrow('first,second');
    expect([digests.length, (await log.read()).length]).toEqual([1, 1]);
  });

  test('a name that is not Unicode is refused', async () => {
    await expect((await machine()).log.emit('\ud800', new Uint8Array(0))).rejects.toMatchObject({
      code: 'INVALID_ARGUMENT',
    });
  });

  test('waits for another process that holds the lock, and gives up when that takes too long', async (context) => {
    requireProgram(context, 'flock');
    const { log, paths, digests } = await machine({ lockDeadlineMs: 60 });
    const release = await holdLock(paths.lock);
    await expect(log.emit('app-id', Uint8Array.of(1))).rejects.toMatchObject({ code: 'DEVICE_BUSY' });
    expect(digests).toEqual([]);
    await release();
    await log.emit('app-id', Uint8Array.of(1));
    expect(digests).toHaveLength(1);
  });

  test('the lock is free again after a failure', async () => {
    const made = await machine({ lockDeadlineMs: 100 });
    made.refuse = new EvidenceSourceError('DEVICE_FAILED', 'no');
    await expect(made.log.emit('a', Uint8Array.of(1))).rejects.toBe(made.refuse);
    const lock = await native.lockFile({ path: made.paths.lock, pollIntervalMs: 1, deadlineMs: 100 });
    lock.release();
  });
});

test('on a full disk the error says that the event was measured', async () => {
  const { log, paths, digests } = await machine();
  const file = await open(paths.version);
  await file.close();
  const full = Object.assign(new Error('no space left on device'), { code: 'ENOSPC', errno: -28, syscall: 'write' });
  vi.spyOn(Object.getPrototypeOf(file) as typeof file, 'appendFile').mockRejectedValueOnce(full);
  await expect(log.emit('late', Uint8Array.of(1))).rejects.toThrow(
    refusedWith('DEVICE_FAILED', 'was measured but cannot be written'),
  );
  expect(digests).toHaveLength(1);
});
