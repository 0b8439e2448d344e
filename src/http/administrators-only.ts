import type { IncomingHttpHeaders } from 'node:http';
import { type Connection, nodeResponse, type RequestHandler } from './connection.js';

export interface Gate {
  readonly isAdministrator: (headers: IncomingHttpHeaders, connection: Connection) => Promise<boolean>;
  /** Requests with exactly this path and query need no credential. */
  readonly openTarget?: string | undefined;
  /** Called for a request without valid credentials. */
  readonly refused: (connection: Connection) => void;
}

/** Serves requests of administrators, and answers all others 401 whatever their path, but for `openTarget` (spec/kms.md section 18). */
export function administratorsOnly(
  handler: RequestHandler,
  { isAdministrator, openTarget, refused }: Gate,
): RequestHandler {
  const serve = async (...[request, response, connection]: Parameters<RequestHandler>): Promise<void> => {
    const isOpen = openTarget !== undefined && request.url === openTarget;
    if (isOpen || (await isAdministrator(request.headers, connection).catch(() => false))) {
      handler(request, response, connection);
      return;
    }
    refused(connection);
    if (response.destroyed) return;
    const answer = nodeResponse(response);
    answer.statusCode = 401;
    answer.setHeader('WWW-Authenticate', 'Basic realm="dstack-kms admin"');
    answer.setHeader('Content-Length', 0);
    answer.end();
  };
  return (...exchange) => void serve(...exchange);
}
