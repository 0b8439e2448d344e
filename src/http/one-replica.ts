import { nodeResponse, type RequestHandler } from './connection.ts';
import { encodePrpcErrorJson } from './prpc/encode-error.ts';

/** Names one process of a KMS. It finds mistakes and proves nothing (spec/replicas.md section 6). */
export const REPLICA_HEADER = 'dstack-replica';

const MISDIRECTED = encodePrpcErrorJson(
  'this call is for another replica, or for this one before it restarted, and was not carried out',
  'INVALID_ARGUMENT',
);

/** Puts the id on every response. */
export function asReplica(replica: string, handler: RequestHandler): RequestHandler {
  return (request, response, connection) => {
    response.setHeader(REPLICA_HEADER, replica);
    handler(request, response, connection);
  };
}

/** Refuses a request that names another replica. */
export function onlyFor(replica: string, handler: RequestHandler): RequestHandler {
  return (request, response, connection) => {
    if ((request.headers[REPLICA_HEADER] ?? replica) === replica) return handler(request, response, connection);
    if (response.destroyed) return;
    const answer = nodeResponse(response);
    answer.statusCode = 412;
    answer.setHeader('Content-Type', 'application/json');
    answer.end(MISDIRECTED);
  };
}
