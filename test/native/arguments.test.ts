import { describe, expect, test } from 'vitest';
import { addon, call } from '../support/native/addon.ts';

const bytes = (length: number): Uint8Array => new Uint8Array(length);

/** A complete, valid set of arguments for each operation; none of the paths exists. */
const VALID: Readonly<Record<string, Readonly<Record<string, unknown>>>> = {
  tsmQuote: {
    entryPath: '/nowhere/entry',
    reportData: bytes(64),
    busyWaitMs: 1,
    pollIntervalMs: 1,
    generationWaitMs: 1,
    deadlineMs: 30_000,
  },
  tdxReport: { devicePath: '/nowhere/tdx_guest', reportData: bytes(64), deadlineMs: 30_000 },
  tdxExtendRtmr: { devicePath: '/nowhere/tdx_guest', index: 3, digest: bytes(48), deadlineMs: 30_000 },
  sysfsExtendRtmr: { directory: '/nowhere/measurements', index: 3, digest: bytes(48), deadlineMs: 30_000 },
  nsmRequest: { devicePath: '/nowhere/nsm', request: bytes(1), deadlineMs: 30_000 },
  nvmlEvidence: { libraryPath: '/nowhere/libnvidia-ml.so.1', nonce: bytes(32), deadlineMs: 30_000 },
  nvmlFigures: { libraryPath: '/nowhere/libnvidia-ml.so.1' },
  qgsExchange: { cid: 2, port: 4050, message: bytes(1), deadlineMs: 30_000 },
  lockFile: { path: '/nowhere/lock', pollIntervalMs: 1, deadlineMs: 30_000 },
  openTpm: { devicePath: '/nowhere/tpmrm0', deadlineMs: 30_000 },
  snpExtendedReport: { devicePath: '/nowhere/sev-guest', reportData: bytes(64), deadlineMs: 30_000 },
  lookUpName: { name: Buffer.from('localhost') },
  peerCredentials: { fd: 1_000_000 },
  relayWrites: { fd: 1_000_000 },
  exitAfter: { status: 0, delayMs: 600_000 },
  inheritedListener: { fd: 1_000_000 },
  sendDatagram: { address: Buffer.from('/nowhere/notify'), message: bytes(1) },
  execute: { path: '/nowhere/program', argv: bytes(1) },
  vsockListen: { cid: 0xffff_ffff, port: 0xffff_ffff, backlog: 5, maxConnections: 5 },
  vsockConnect: { cid: 2, port: 4050, deadlineMs: 30_000 },
};

const ANYTHING_ELSE: readonly unknown[] = [undefined, null, true, {}, [], Symbol('s'), 1n, () => 1];
const WRONG_PATH = [...ANYTHING_ELSE, 7, '', 'relative/path', './x', '/a\0b', `/${'x'.repeat(4095)}`, bytes(3)];
const WRONG_MS = [...ANYTHING_ELSE, '5', 0, -1, 1.5, NaN, Infinity, 600_001];
const wrongBytes = (...lengths: readonly number[]): readonly unknown[] => [
  ...ANYTHING_ELSE,
  'text',
  new ArrayBuffer(64),
  new Uint8ClampedArray(64),
  new Uint16Array(64),
  new DataView(new ArrayBuffer(64)),
  ...lengths.map(bytes),
];
const WRONG_INDEX = [...ANYTHING_ELSE, '3', -1, 4, 2.5, NaN, 259];

const WRONG: Readonly<Record<string, readonly unknown[]>> = {
  entryPath: WRONG_PATH,
  devicePath: WRONG_PATH,
  libraryPath: WRONG_PATH,
  nonce: wrongBytes(0, 31, 33),
  directory: WRONG_PATH,
  path: WRONG_PATH,
  reportData: wrongBytes(0, 63, 65),
  digest: wrongBytes(0, 47, 49, 64),
  request: wrongBytes(0, 4097),
  message: wrongBytes(0, 16_385),
  address: wrongBytes(0, 108),
  point: wrongBytes(0, 63, 65),
  index: WRONG_INDEX,
  cid: [...ANYTHING_ELSE, '2', -1, 0.5, NaN, 2 ** 32],
  port: [...ANYTHING_ELSE, '2', -1, 0, 0.5, NaN, 2 ** 32],
  backlog: [...ANYTHING_ELSE, '5', -1, 0, 0.5, NaN, 65_536],
  maxConnections: [...ANYTHING_ELSE, '5', -1, 0, 0.5, NaN, 1_000_001],
  name: wrongBytes(0, 256),
  argv: wrongBytes(0, 131_073),
  fd: [...ANYTHING_ELSE, '3', -1, 0.5, NaN, 2 ** 31, 2 ** 32],
  status: [...ANYTHING_ELSE, '0', -1, 0.5, NaN, 256],
  delayMs: WRONG_MS,
  busyWaitMs: WRONG_MS,
  pollIntervalMs: WRONG_MS,
  generationWaitMs: WRONG_MS,
  deadlineMs: WRONG_MS,
};

const CASES = Object.entries(VALID).flatMap(([name, options]) =>
  Object.keys(options).map((member) => [name, member] as const),
);

function thrown(work: () => unknown): unknown {
  try {
    work();
  } catch (error) {
    return error;
  }
  return null;
}

describe('arguments of the addon', () => {
  test('every operation that takes any is in the table', () => {
    expect(Object.keys(addon).sort()).toEqual([...Object.keys(VALID), 'forbidDumps', 'trimHeap'].sort());
  });

  test.each(CASES)('%s names a wrong %s', (name, member) => {
    const wrong = WRONG[member] ?? [];
    expect(wrong.length).toBeGreaterThan(0);
    for (const value of wrong) {
      const error = thrown(() => call(name, { ...VALID[name], [member]: value }));
      expect(error).toBeInstanceOf(TypeError);
      expect((error as Error).message).toContain(`\`${member}\``);
    }
  });

  test.each(CASES)('%s names a missing %s', (name, member) => {
    const { [member]: _, ...rest } = VALID[name] ?? {};
    const error = thrown(() => call(name, rest));
    expect(error).toBeInstanceOf(TypeError);
    expect((error as Error).message).toContain(`\`${member}\``);
  });

  test.each(Object.keys(VALID))('%s takes one object and nothing else', (name) => {
    const options = VALID[name];
    for (const args of [[], [null], [undefined], ['/path'], [7], [options, options]]) {
      const error = thrown(() => call(name, ...args));
      expect(error).toBeInstanceOf(TypeError);
      expect((error as Error).message).toContain('`options`');
    }
  });

  test('a TPM device names a wrong argument of a command', async () => {
    const device = (await call('openTpm', { devicePath: '/dev/null', deadlineMs: 30_000 })) as Readonly<
      Record<string, (options: unknown) => unknown>
    >;
    const valid = { command: bytes(10), deadlineMs: 30_000 };
    for (const [member, wrong] of [
      ['command', wrongBytes(0, 9, 4097)],
      ['deadlineMs', WRONG_MS],
    ] as const) {
      for (const value of wrong) {
        const error = thrown(() => device['transceive']?.({ ...valid, [member]: value }));
        expect(error).toBeInstanceOf(TypeError);
        expect((error as Error).message).toContain(`\`${member}\``);
      }
    }
    await device['close']?.(undefined);
    await expect(device['transceive']?.(valid)).rejects.toMatchObject({ code: 'DEVICE_FAILED' });
    const made = new (device.constructor as new () => typeof device)();
    expect(thrown(() => made['transceive']?.(valid))).toBeInstanceOf(TypeError);
  });

  test('an error thrown by a getter comes through as it is', () => {
    const own = new RangeError('mine');
    const options = {
      ...VALID['tdxReport'],
      get reportData(): Uint8Array {
        throw own;
      },
    };
    expect(thrown(() => call('tdxReport', options))).toBe(own);
  });

  test('bytes whose buffer a getter took away have no length left', () => {
    const reportData = bytes(64);
    const options = {
      devicePath: '/nowhere/tdx_guest',
      get reportData(): Uint8Array {
        structuredClone(reportData.buffer, { transfer: [reportData.buffer as ArrayBuffer] });
        return reportData;
      },
      deadlineMs: 30_000,
    };
    expect(thrown(() => call('tdxReport', options))).toBeInstanceOf(TypeError);
  });

  const WITHOUT_PATH: ReadonlySet<string> = new Set([
    'exitAfter',
    'inheritedListener',
    'lookUpName',
    'peerCredentials',
    'qgsExchange',
    'relayWrites',
    'vsockListen',
    'vsockConnect',
    // dlopen(3) gives no errno.
    'nvmlEvidence',
    'nvmlFigures',
  ]);
  test.each(Object.keys(VALID).filter((name) => !WITHOUT_PATH.has(name)))(
    '%s with valid arguments fails on the missing path only',
    async (name) => {
      await expect((async () => call(name, VALID[name]))()).rejects.toMatchObject({ code: 'DEVICE_ABSENT', errno: 2 });
    },
  );
});
