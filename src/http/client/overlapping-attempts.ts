// Node's own `autoSelectFamily` ends each attempt before the next, so it is either slow or fails with a distant host.
import { connect, type Socket } from 'node:net';

/** Milliseconds after which the next address is tried too (RFC 8305 section 5). */
const STAGGER_MS = 250;
/** The same before a last resort, which must not overtake a server that is merely distant. */
const LAST_RESORT_MS = 2_000;

export interface Attempts {
  /** The first connection that opens. Rejects when all attempts have failed, with the errors that Node would give. */
  readonly first: Promise<{ readonly socket: Socket; readonly address: string }>;
  /** The addresses whose attempts have begun. */
  readonly tried: readonly string[];
  /** Ends the attempts, and rejects `first` unless it has settled. */
  readonly cancel: (reason: Error) => void;
}

/**
 * @param addresses at least one, in the order in which the attempts begin
 * @param lastResort further ones, for when all of those have failed or stay silent
 */
export function attemptEach(addresses: readonly string[], port: number, lastResort: readonly string[] = []): Attempts {
  let cancel: Attempts['cancel'] = () => undefined;
  const tried: string[] = [];
  const first: Attempts['first'] = new Promise((resolve, reject) => {
    const untried = [...addresses, ...lastResort];
    const pending = new Set<Socket>();
    const errors: NodeJS.ErrnoException[] = [];
    let timer: NodeJS.Timeout | undefined;
    const stop = (): void => {
      clearTimeout(timer);
      untried.length = 0;
      for (const socket of pending) socket.destroy();
      pending.clear();
    };
    const tryNext = (): void => {
      clearTimeout(timer);
      const address = untried.shift();
      if (address === undefined) return;
      tried.push(address);
      const socket = connect({ host: address, port });
      pending.add(socket);
      // This listener stays, so that an error that nobody waits for does not end the process.
      socket.on('error', (error) => {
        if (!pending.delete(socket)) return;
        errors.push(error);
        if (errors.length === addresses.length + lastResort.length) reject(summary(error, errors));
        else if (tried.length !== addresses.length || pending.size === 0) tryNext();
      });
      socket.once('connect', () => {
        pending.delete(socket);
        stop();
        resolve({ socket, address });
      });
      if (untried.length > 0)
        timer = setTimeout(tryNext, tried.length === addresses.length ? LAST_RESORT_MS : STAGGER_MS);
    };
    cancel = (reason) => {
      stop();
      reject(reason);
    };
    tryNext();
  });
  return { first, tried, cancel };
}

function summary(last: Error, errors: readonly NodeJS.ErrnoException[]): Error {
  return errors.length === 1 ? last : Object.assign(new AggregateError(errors), { code: errors[0]?.code });
}
