import { messageChain } from '../lib/errors/base.ts';
import type { PeerCredentials } from '../http/listen/listener.ts';
import { loadNative } from '../native/loader.ts';
import type { Log } from '../lib/log/log.ts';

/** Credentials are for audit records only, so a service also serves without the addon. */
export function peerCredentials(log: Log): PeerCredentials | null {
  try {
    const native = loadNative();
    return (fd) => native.peerCredentials({ fd });
  } catch (error) {
    log.warn({ error: messageChain(error) }, 'callers of unix sockets are not identified in the log');
    return null;
  }
}
