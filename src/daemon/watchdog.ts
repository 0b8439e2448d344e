import { request } from 'node:http';
import type { Log } from '../lib/log/log.ts';
import { messageChain } from '../lib/errors/base.ts';
import type { ListenAddress } from '../http/listen/listener.ts';
import type { ServiceManager } from './service-manager.ts';

/**
 * Notifies the service manager that the process is alive, at once and then twice in each of its intervals, as long as a
 * request to `address` is answered. Requests take the way of every client: through the accept queue, the event loop and
 * the pipeline. Calls that wait for the hardware do not delay them.
 */
export function feedWatchdog(
  { watchdogMs, notify }: ServiceManager,
  address: ListenAddress | undefined,
  log: Log,
): void {
  if (watchdogMs === null) {
    log.info({}, 'no service manager expects signs of life');
    return;
  }
  const everyMs = watchdogMs / 2;
  const feed = async (): Promise<void> => {
    try {
      await answered(address, everyMs);
      notify('WATCHDOG=1');
    } catch (error) {
      log.error(
        { error: messageChain(error) },
        'this agent does not answer itself: without an answer it will be restarted',
      );
    }
  };
  void feed();
  setInterval(() => void feed(), everyMs).unref();
}

/** Resolves with any response: one that refuses the call shows as well that calls are answered. */
function answered(address: ListenAddress | undefined, timeout: number): Promise<void> {
  const where = target(address);
  if (where === null) return Promise.resolve();
  return new Promise((resolve, reject) => {
    const asking = request({ ...where, path: '/Version', agent: false, signal: AbortSignal.timeout(timeout) });
    asking.once('response', (response) => {
      response.resume();
      resolve();
    });
    asking.once('error', (error: NodeJS.ErrnoException) => {
      // The file of the socket was removed. A new process would not bring it back, and the open connections need this one.
      if (error.code === 'ENOENT') resolve();
      else reject(error);
    });
    asking.end();
  });
}

/** null where no plain HTTP request can go; the turn of the event loop is the sign of life then. */
function target(address: ListenAddress | undefined): object | null {
  switch (address?.kind) {
    case 'unix':
      return address.path === '' ? null : { socketPath: address.path };
    case 'tcp':
      return { host: address.host, port: address.port };
    default:
      return null;
  }
}
