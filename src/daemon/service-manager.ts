import type { Log } from '../lib/log/log.ts';
import { messageChain } from '../lib/errors/base.ts';
import type { PassedSocket } from '../http/listen/unix.ts';
import type { NativeBinding } from '../native/binding.ts';
import { loadNative } from '../native/loader.ts';

/** A service manager, such as systemd, starts this process and watches it (notes/guest-agent.md section 4). */
export interface ServiceManager {
  /** In the order of the socket unit; null for a descriptor that is no unix socket. */
  readonly sockets: readonly (PassedSocket | null)[];
  /** Milliseconds after which it ends a process that has not notified `WATCHDOG=1`; null: it does not watch. */
  readonly watchdogMs: number | null;
  /** Tells it something in the form of sd_notify(3). Never throws, and does nothing without a manager. */
  notify(state: string): void;
}

/** First descriptor of sd_listen_fds(3). */
const FIRST_FD = 3;
/** The socket unit of a guest has two sockets. */
const MAX_SOCKETS = 16;

type Native = Pick<NativeBinding, 'inheritedListener' | 'sendDatagram'>;

/**
 * Reads what a service manager passed in the environment, and removes it there: it is not meant for child processes.
 * @throws NativeModuleError when there is a manager and the addon cannot be loaded
 */
export function findServiceManager(
  environment: Record<string, string | undefined>,
  log: Log,
  getNative: () => Native = loadNative,
): ServiceManager {
  const take = (name: string): string => {
    const value = environment[name] ?? '';
    delete environment[name];
    return value;
  };
  // Another process id means that the variables were left behind by a parent.
  const isForUs = (pid: string): boolean => pid === '' || Number(pid) === process.pid;
  const [listenPid, count] = [take('LISTEN_PID'), Number(take('LISTEN_FDS'))];
  const [watchdogPid, watchdogUs] = [take('WATCHDOG_PID'), Number(take('WATCHDOG_USEC'))];
  const address = take('NOTIFY_SOCKET');
  take('LISTEN_FDNAMES');
  const passed = listenPid !== '' && isForUs(listenPid) && count > 0 ? Math.min(count, MAX_SOCKETS) : 0;
  return {
    sockets: Array.from({ length: passed }, (_, at) => passedSocket(getNative(), FIRST_FD + at, log)),
    watchdogMs: isForUs(watchdogPid) && watchdogUs > 0 ? watchdogUs / 1000 : null,
    notify: address === '' ? () => undefined : notifier(getNative(), address, log),
  };
}

function passedSocket(native: Native, fd: number, log: Log): PassedSocket | null {
  try {
    return { fd, path: native.inheritedListener({ fd }).path };
  } catch (error) {
    log.warn({ fd, error: messageChain(error) }, 'the service manager passed something else than a unix socket');
    return null;
  }
}

function notifier(native: Native, address: string, log: Log): (state: string) => void {
  // systemd writes the zero in front of an abstract name as @.
  const name = Buffer.from(address.replace(/^@/, '\0'));
  return (state) => {
    try {
      native.sendDatagram({ address: name, message: Buffer.from(state) });
    } catch (error) {
      log.warn({ error: messageChain(error) }, 'the service manager could not be notified');
    }
  };
}
