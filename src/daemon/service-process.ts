import { fstatSync } from 'node:fs';
import inspector from 'node:inspector';
import { type DestinationStream, type Logger, pino } from 'pino';
import { countLookupTime } from '../http/client/lookup-time.ts';
import { printable } from '../lib/encoding/printable.ts';
import { messageChain } from '../lib/errors/base.ts';
import type { Metric } from '../lib/metrics/metric.ts';
import { loadNative } from '../native/loader.ts';
import type { Log, RecordLog } from '../lib/log/log.ts';
import { revealingOptions } from './config/node-options.ts';
import { limitExit } from './limit-exit.ts';
import { LogDestination } from './log-destination.ts';
import { findServiceManager, type ServiceManager } from './service-manager.ts';
import { openStandardError, relayStandardError } from './standard-error.ts';
import { UncaughtErrors } from './uncaught-errors.ts';
import { eventLine, isReadByPerson, TerminalLog } from './terminal-log.ts';

/** The process of a service that holds keys. */
export interface ServiceProcess {
  readonly log: Logger;
  readonly records: RecordLog;
  /** Tells a person at a terminal what runs where, and what to do next. Other readers get nothing. */
  readonly announce: (lines: readonly string[]) => void;
  readonly errors: UncaughtErrors;
  readonly manager: ServiceManager;
  /** Metrics of the process itself. */
  readonly metrics: () => readonly Metric[];
}

/**
 * Protects this process: no other one can read its memory, and neither a failing log nor an uncaught error ends it.
 * Must be called before the first key is read.
 * @throws NativeModuleError when a service manager started it and the addon cannot be loaded
 */
export function becomeService(logLevel: string): ServiceProcess {
  const inWords = isReadByPerson();
  if (fstatSync(2).isFile()) relayLogFile();
  const destination = new LogDestination(openStandardError(), inWords ? eventLine : JSON.stringify);
  process.on('exit', () => destination.end());
  limitExit();
  countLookupTime(true);
  const showsAll = (): boolean => log.isLevelEnabled('debug');
  const terminal = inWords ? new TerminalLog((text) => destination.write(text), showsAll) : null;
  const log = createLogger(logLevel, terminal ?? destination);
  const announce = (lines: readonly string[]): void => {
    if (log.isLevelEnabled('warn')) terminal?.announce(lines);
  };
  forbidDumps(log);
  forbidDebugger(log);
  if (process.env['NODE_TLS_REJECT_UNAUTHORIZED'] === '0') {
    // Node would warn that certificates are not checked.
    delete process.env['NODE_TLS_REJECT_UNAUTHORIZED'];
    log.warn({}, 'NODE_TLS_REJECT_UNAUTHORIZED is ignored: name a private CA in NODE_EXTRA_CA_CERTS');
  }
  // By default Node writes warnings to standard error, and waits for its reader.
  process.removeAllListeners('warning').on('warning', ({ name, message }) => log.warn({ name }, message));
  const errors = new UncaughtErrors(log);
  const manager = findServiceManager(process.env, log);
  const records = recordLog(destination, inWords);
  return { log, records, announce, errors, manager, metrics: () => [droppedLines(destination), errors.counter] };
}

/** Records stay JSON on a terminal, because `dstack audit` may have no other copy to read. */
export function recordLog(destination: LogDestination, isTerminal: boolean): RecordLog {
  const write = (line: string): void => destination.record(isTerminal ? `${printable(line.trimEnd())}\n` : line);
  const log = pino({}, { write });
  return { info: (fields, message) => log.info(fields, message), flushed: () => destination.recorded() };
}

/** Keeps a disk that hangs under the log's file from stopping the service. */
function relayLogFile(): void {
  try {
    relayStandardError(loadNative().relayWrites({ fd: 2 }));
  } catch {
    // The service then writes to the file itself. `forbidDumps` warns of a missing addon.
  }
}

function forbidDumps(log: Log): void {
  try {
    loadNative().forbidDumps();
  } catch (error) {
    log.warn(
      { error: messageChain(error) },
      'the memory of this process is not protected: a core file would hold its keys',
    );
  }
}

/** Without a handler, Node opens a debugger on SIGUSR1, which log rotation sends to many services. */
function forbidDebugger(log: Log): void {
  process.on('SIGUSR1', () => log.info({}, 'SIGUSR1 does nothing'));
  const revealing = revealingOptions(process);
  if (revealing !== null)
    log.warn({ options: revealing }, 'Node was started with options that show the keys of this process to others');
  const close = (): void => {
    if (revealing === null && inspector.url() !== undefined) inspector.close();
  };
  // The signal may have arrived during the start, and takes effect in the first round of the event loop.
  close();
  setImmediate(close);
}

function droppedLines(destination: LogDestination): Metric {
  return {
    name: 'dstack_log_lines_dropped_total',
    help: 'Lines of the log that could not be written.',
    type: 'counter',
    samples: [{ value: destination.dropped }],
  };
}

/** JSON lines. Fields that could hold key material are redacted, whatever the caller passes. */
export function createLogger(level: string, destination: DestinationStream): Logger {
  return pino(
    {
      level,
      redact: {
        paths: ['key', '*.key', 'keys', '*.keys', 'seed', '*.seed', 'secret', '*.secret'],
        censor: '[redacted]',
      },
    },
    destination,
  );
}
