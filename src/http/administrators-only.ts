import type { IncomingHttpHeaders } from 'node:http';
import { type Connection, nodeResponse, type RequestHandler } from './connection.ts';
import { parseTarget } from './request-target.ts';

export interface Gate {
  /** `busy` for credentials that were not checked. */
  readonly isAdministrator: (
    headers: IncomingHttpHeaders,
    connection: Connection,
    path: string,
  ) => Promise<boolean | 'busy'>;
  /** Requests with exactly this path and query need no credential. */
  readonly openTarget?: string | undefined;
  /** Called for a request without valid credentials. */
  readonly refused: (connection: Connection) => void;
}

const BUSY = JSON.stringify({
  error: 'the credentials were not checked, because too many came at once: try again in five seconds',
  code: 'RESOURCE_EXHAUSTED',
});

/** Serves requests of administrators, and answers all others 401 whatever their path, but for `openTarget` (notes/kms.md section 18). */
export function administratorsOnly(
  handler: RequestHandler,
  { isAdministrator, openTarget, refused }: Gate,
): RequestHandler {
  const serve = async (...[request, response, connection]: Parameters<RequestHandler>): Promise<void> => {
    const { path, query } = parseTarget(request.url ?? '');
    const isOpen = `${path}?${query}` === openTarget;
    const admitted = isOpen || (await isAdministrator(request.headers, connection, path).catch(() => false));
    if (admitted === true) {
      handler(request, response, connection);
      return;
    }
    refused(connection);
    if (response.destroyed) return;
    const answer = nodeResponse(response);
    if (admitted === 'busy') {
      answer.statusCode = 429;
      answer.setHeader('Retry-After', 5);
      answer.setHeader('Content-Type', 'application/json');
      answer.end(BUSY);
      return;
    }
    answer.statusCode = 401;
    answer.setHeader('WWW-Authenticate', 'Basic realm="dstack-kms admin"');
    answer.setHeader('Content-Length', 0);
    answer.end();
  };
  return (...exchange) => void serve(...exchange);
}
