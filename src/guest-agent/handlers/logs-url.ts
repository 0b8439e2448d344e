import { rateLimitKey } from '../../http/caller/peer-key.ts';
import { Shares } from '../../http/caller/shares.ts';
import { ServiceError } from '../../lib/errors/service-error.ts';
import type { Containers } from '../containers.ts';
import type { PlainRoute } from '../../http/rest/plain-route.ts';
import { logRefusal, parseLogRequest } from './log-request.ts';

const PATH = '/logs/';

/** Logs that may be read at one time; each holds a connection of the engine. */
const MAX_READERS = 64;
/** Part of them for one peer. */
const PEER_SHARE = 0.25;

/** Names and ids as the engine makes them; nothing else gets into a path of its API. */
const CONTAINER = /^[a-zA-Z0-9][a-zA-Z0-9_.-]{0,254}$/;

/**
 * `GET /logs/<container>` (notes/guest-agent.md section 9.3), for applications with `public_logs` in their compose file.
 * @param clock unix seconds
 */
export function logsUrl(getLogs: Containers['logs'], clock: () => number): PlainRoute {
  const readers = new Shares(MAX_READERS, PEER_SHARE);
  return {
    procedure: 'plain/logs',
    verb: 'GET',
    path: PATH,
    withName: true,
    async handle({ path, query, call }) {
      const name = path.slice(PATH.length);
      const wanted = parseLogRequest(query, clock());
      if ('status' in wanted) return wanted;
      const peer = rateLimitKey(call.caller.peer);
      if (!readers.take(peer, false, 1)) throw new ServiceError('RESOURCE_EXHAUSTED', 'too many logs are being read');
      const leave = (): void => readers.giveBack(peer, false, 1);
      try {
        const log = CONTAINER.test(name) ? await getLogs(name, wanted, wanted.renderer, call.signal) : null;
        if (log !== null) {
          log.once('close', leave);
          return { status: 200, contentType: 'text/plain; charset=utf-8', body: log };
        }
      } catch (error) {
        leave();
        if (error instanceof ServiceError && error.code === 'NOT_FOUND') return logRefusal(404, error.message);
        throw error;
      }
      leave();
      return logRefusal(404, 'There is no such container');
    },
  };
}
