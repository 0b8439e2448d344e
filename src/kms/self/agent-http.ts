import { existsSync } from 'node:fs';
import { EvidenceSourceError } from '../../lib/errors/evidence-source-error.ts';
import { networkError, TimedOut } from '../../http/client/failures.ts';
import { httpEndpoint } from '../../http/client/http-endpoint.ts';
import { readPrpcResponse } from '../../http/client/prpc-response.ts';
import type { VsockConnector } from '../../http/client/transport.ts';
import type { AgentMethod, AgentRequestOf, AgentResponseOf } from '../../client/messages.ts';

/** Bytes: an attestation in hex and the other fields of a response. */
const MAX_RESPONSE_BYTES = 2 * 1024 * 1024;

/** Milliseconds for one call. The hardware needs about a second for a quote, and a busy machine several. */
const CALL_MS = 60_000;

const SOCKETS = ['/var/run/dstack/dstack.sock', '/var/run/dstack.sock'] as const;

/** Where the guest agent of this machine usually listens (notes/kms.md section 2). */
export function defaultAgentAddress(): string {
  return `unix:${SOCKETS.find((path) => existsSync(path)) ?? SOCKETS[0]}`;
}

/** The agent has answered with the code INVALID_ARGUMENT. */
export class RefusedArgument extends EvidenceSourceError {}

/** One JSON call in the prpc dialect. @throws EvidenceSourceError */
export type AgentCall = <Name extends AgentMethod>(
  method: Name,
  message: AgentRequestOf<Name>,
  signal?: AbortSignal,
) => Promise<AgentResponseOf<Name>>;

/**
 * A guest agent at `unix:<path>`, `http://host[:port]` or `vsock://<cid>:<port>[/prefix]` (notes/prpc.md section 14).
 * @param connectVsock null: vsock addresses are refused
 * @throws TypeError for another kind of address
 */
export function createAgentCall(address: string, connectVsock: VsockConnector | null = null): AgentCall {
  const { origin, http } = httpEndpoint(address, connectVsock);
  return async (method, message, signal) => {
    try {
      const response = await http.request(`${origin}/${method}?json`, {
        headers: { 'content-type': 'application/json' },
        body: JSON.stringify(message),
        timeoutMs: CALL_MS,
        maxBytes: MAX_RESPONSE_BYTES,
        signals: signal === undefined ? [] : [signal],
      });
      return fieldsOf(method, response.status, response.body);
    } catch (cause) {
      throw asSourceError(cause, address);
    }
  };
}

function fieldsOf(method: string, status: number, body: Uint8Array): object {
  const { fields, error, code, parseError } = readPrpcResponse(body);
  if (parseError !== undefined && status === 404)
    throw new EvidenceSourceError(
      'DEVICE_FAILED',
      `this address is not the guest agent's socket: it has no /${method}`,
    );
  if (parseError !== undefined)
    throw new EvidenceSourceError('DEVICE_FAILED', `guest agent answered ${method} with status ${status} and no JSON`, {
      cause: parseError,
    });
  if (fields === null) throw new EvidenceSourceError('DEVICE_FAILED', `guest agent answered ${method} with no object`);
  if (code === 'RESOURCE_EXHAUSTED')
    throw new EvidenceSourceError('DEVICE_BUSY', `the guest agent has no turn left for ${method}`);
  if (status === 200) return fields;
  const reason = error?.slice(0, 512) ?? `status ${status}`;
  const Refusal = code === 'INVALID_ARGUMENT' ? RefusedArgument : EvidenceSourceError;
  throw new Refusal('DEVICE_FAILED', `guest agent refused ${method}: ${reason}`);
}

function asSourceError(cause: unknown, address: string): EvidenceSourceError {
  if (cause instanceof EvidenceSourceError) return cause;
  if (cause instanceof TimedOut)
    return new EvidenceSourceError('DEVICE_TIMEOUT', `guest agent at ${address} did not answer in ${CALL_MS} ms`);
  return new EvidenceSourceError('DEVICE_ABSENT', `guest agent at ${address} cannot be reached`, {
    cause: networkError(cause),
  });
}
