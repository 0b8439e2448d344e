import { open } from 'node:fs/promises';
import { EvidenceSourceError } from '../lib/errors/evidence-source-error.ts';
import { ServiceError, invalidArgument } from '../lib/errors/service-error.ts';
import type { NativeBinding } from '../native/binding.ts';
import { eventDigest } from '../attestation/event-log/runtime-event.ts';
import { formatRuntimeLogLine, parseRuntimeLog } from '../attestation/event-log/runtime-log.ts';
import { MAX_LOG_CHARS } from '../attestation/event-log/limits.ts';
import type { RuntimeEvent } from '../attestation/evidence/attestation.ts';
import type { AdmitEvent } from '../attestation/evidence/evidence-source.ts';
import { deviceFailed, readOrFail } from './device-failure.ts';
import { readDeviceFile, systemCode } from './device-file.ts';
import { createSerialQueue } from './serial-queue.ts';

const LOCK_POLL_MS = 10;

export const RUNTIME_EVENT_PATHS = {
  log: '/run/log/dstack/runtime_events.log',
  version: '/run/log/dstack/runtime_event_version',
  lock: '/run/log/dstack/runtime_event.lock',
};
export type RuntimeEventPaths = Readonly<typeof RUNTIME_EVENT_PATHS>;

export interface RuntimeEventOptions {
  readonly native: Pick<NativeBinding, 'lockFile'>;
  readonly paths: RuntimeEventPaths;
  /**
   * Extends the register that backs the log with the event's SHA-384 digest, and any other register that measures
   * `event`.
   */
  readonly extend: (digest: Uint8Array, event: RuntimeEvent) => Promise<void>;
  /** Milliseconds to wait for a lock that another process holds. */
  readonly lockDeadlineMs: number;
  /** Milliseconds an emission may wait for earlier ones. Once begun, it runs to its end. */
  readonly turnDeadlineMs: number;
  readonly maxWaiting: number;
}

/** The run-time event log and the register behind it (notes/attestation.md sections 1.5 and 2.3). */
export interface RuntimeEventLog {
  /** All events so far; none when there is no log yet. */
  read(): Promise<RuntimeEvent[]>;
  /**
   * Measures the event, then logs it. When this rejects, nothing was logged, and nothing measured unless the
   * error says so.
   * @throws ServiceError INVALID_ARGUMENT for a name that is not Unicode, and whatever `admit` throws
   * @throws EvidenceSourceError
   */
  emit(event: string, payload: Uint8Array, admit?: AdmitEvent): Promise<void>;
  /** Runs `task` under the event lock: no process, this one included, measures or logs an event meanwhile. */
  locked<T>(task: () => Promise<T>): Promise<T>;
}

export function createRuntimeEventLog(options: RuntimeEventOptions): RuntimeEventLog {
  const { native, paths } = options;
  // One caller at a time, so that waiting for another process's lock blocks one thread of the pool, not all.
  const queue = createSerialQueue({ maxWaiting: options.maxWaiting });

  async function underLock<T>(task: () => Promise<T>): Promise<T> {
    const lock = await native.lockFile({
      path: paths.lock,
      pollIntervalMs: LOCK_POLL_MS,
      deadlineMs: options.lockDeadlineMs,
    });
    try {
      return await task();
    } finally {
      lock.release();
    }
  }
  const locked = <T>(task: () => Promise<T>): Promise<T> =>
    queue.run(() => underLock(task), { deadlineMs: options.turnDeadlineMs, signal: null, waitsFor: 'turn' });

  return {
    locked,
    read: async () => parse(await readLog(paths.log), paths.log),
    emit: async (event, payload, admit) => {
      if (/\p{Cs}/u.test(event)) throw invalidArgument('event: not well-formed Unicode');
      await locked(() => measureAndLog(options, event, payload.slice(), admit));
    },
  };
}

async function measureAndLog(
  options: RuntimeEventOptions,
  name: string,
  payload: Uint8Array,
  admit: AdmitEvent | undefined,
): Promise<void> {
  const { paths } = options;
  const event: RuntimeEvent = { event: name, payload, version: await readVersion(paths) };
  // Opened and checked before anything is measured: extending a register cannot be undone.
  const file = await open(paths.log, 'a', 0o600).catch((cause: unknown) => {
    throw deviceFailed(`cannot open ${paths.log}`, { cause });
  });
  try {
    const text = await readLog(paths.log);
    const soFar = parse(text, paths.log);
    admit?.([...soFar, event]);
    await options.extend(eventDigest(event, 'sha384'), event);
    await file.appendFile(`${text === '' || text.endsWith('\n') ? '' : '\n'}${formatRuntimeLogLine(event)}`);
  } catch (error) {
    if (systemCode(error) === null || error instanceof EvidenceSourceError || error instanceof ServiceError)
      throw error;
    throw deviceFailed(`the event was measured but cannot be written to ${paths.log}`, { cause: error });
  } finally {
    await file.close();
  }
}

/**
 * The event log version, which system setup writes once per boot. No event may be emitted before that. Images of dstack
 * 0.5 know version 1 only and write no such file, but their boot events are in the log.
 */
async function readVersion({ version: path, log }: RuntimeEventPaths): Promise<1 | 2> {
  const bytes = await readDeviceFile(path, 16);
  if (bytes === null) {
    if ((await readLog(log)) !== '') return 1;
    throw new EvidenceSourceError('DEVICE_ABSENT', `no event log version yet: ${path}`);
  }
  const text = Buffer.from(bytes).toString('latin1').trim();
  if (text === '1') return 1;
  if (text === '2') return 2;
  throw deviceFailed(`${path} is neither 1 nor 2`);
}

async function readLog(path: string): Promise<string> {
  const bytes = await readDeviceFile(path, MAX_LOG_CHARS);
  return bytes === null ? '' : Buffer.from(bytes).toString('utf8');
}

function parse(text: string, path: string): RuntimeEvent[] {
  return readOrFail(`${path} cannot be read as a run-time event log`, () => parseRuntimeLog(text));
}
