import type { Log } from '../lib/log/log.ts';
import type { IfDeclared } from './declared-keys.ts';

/** The methods that take a key's name. */
type KeyMethod = 'GuestAgent.GetKey' | 'DstackGuest.GetKey' | 'Tappd.DeriveKey' | 'Tappd.DeriveK256Key';

/** As `IfDeclared`, for a call of `method`. */
export type GiveKey = <Key>(method: KeyMethod, name: string, key: Key) => Promise<Key>;

const SHARED =
  'a call got the key of the empty name, which all calls without a name share: unless that is meant, move what it protects to a named key';

/**
 * Logs the first call of each method that gets the key of the empty name. prpc serves that key, since upstream's SDKs
 * ask for it by default, and without a warning of their own.
 */
export function loggingEmptyNames(ifDeclared: IfDeclared, log: Pick<Log, 'warn'>): GiveKey {
  const logged = new Set<KeyMethod>();
  const note = (method: KeyMethod): void => {
    if (logged.has(method)) return;
    logged.add(method);
    try {
      log.warn({ code: 'DSTACK_MISSING_VALUE', method }, SHARED);
    } catch {
      // A log that cannot be written must not cost the key.
    }
  };
  return async (method, name, key) => {
    const given = await ifDeclared(name, key);
    if (name === '') note(method);
    return given;
  };
}
