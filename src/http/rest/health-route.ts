import type { PlainRoute } from './plain-route.ts';

/**
 * `GET /health`: `OK` as long as the process answers (notes/prpc.md section 1). For load balancers; reveals nothing
 * else.
 */
export function healthRoute(): PlainRoute {
  return {
    procedure: 'plain/health',
    verb: 'GET',
    path: '/health',
    handle: () => ({ status: 200, contentType: 'text/plain; charset=utf-8', body: 'OK' }),
  };
}
