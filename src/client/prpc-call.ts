import type { TLSSocket } from 'node:tls';
import { KmsClientError } from '../lib/errors/kms-client-error.ts';
import type { ServiceCode } from '../lib/errors/service-error.ts';
import { BodyTooLarge } from '../http/client/bounded-body.ts';
import { readPrpcResponse } from '../http/client/prpc-response.ts';
import { requestOver, type UnpooledResponse } from '../http/client/unpooled.ts';
import { traceHeaders } from '../lib/log/trace.ts';

/** Bytes. Certificate chains with evidence are the largest responses. */
const MAX_RESPONSE_BYTES = 4 * 1024 * 1024;
/** Characters of a refusal that are kept. */
const MAX_ERROR_TEXT = 2048;

/** Upstream's KMS sends no codes, and since 0.6.9 tells these causes by the status (spec/api.md section 2.3). */
const CODE_OF_STATUS: Readonly<Record<number, ServiceCode>> = {
  403: 'MEASUREMENT_NOT_FOUND',
  422: 'UNAUTHORIZED',
  503: 'NOT_READY',
};

/** The KMS refuses the call because its session is not bound. */
export class BindingDemanded extends KmsClientError {
  override name = 'KmsClientError';
}

export interface PrpcCall {
  /** A verified connection. */
  readonly socket: TLSSocket;
  /** Leave it open for another call if this one succeeds; otherwise it is closed. */
  readonly keepOpen: boolean;
  readonly host: string;
  /** E.g. `/prpc/GetAppKey`. */
  readonly path: string;
  /** snake_case JSON with hex bytes. */
  readonly body: object;
  readonly signal: AbortSignal;
  /** Bearer token; "" or missing for none. */
  readonly token?: string | undefined;
}

/**
 * One call in the prpc dialect (notes/prpc.md): `POST <path>?json`.
 * @throws KmsClientError KMS_UNREACHABLE, KMS_REFUSED, KMS_ANSWER_INVALID
 */
export async function prpcCall(call: PrpcCall): Promise<Readonly<Record<string, unknown>>> {
  let keep = false;
  try {
    const { status, body } = await exchange(call);
    const { fields, error, code } = readPrpcResponse(body);
    if (status === 200 && fields !== null) {
      keep = call.keepOpen;
      return fields;
    }
    if (error !== null) {
      const text = `Request failed with status=${status}, error=${error.slice(0, MAX_ERROR_TEXT)}`;
      const isUnbound = fields?.['reason'] === 'SESSION_NOT_BOUND';
      throw new (isUnbound ? BindingDemanded : KmsClientError)('KMS_REFUSED', text, {
        kmsCode: code ?? CODE_OF_STATUS[status] ?? null,
      });
    }
    if (status === 401)
      throw new KmsClientError('KMS_REFUSED', `${call.host} ${call.token ? 'refused the' : 'needs an'} admin token`, {
        kmsCode: 'UNAUTHORIZED',
      });
    throw new KmsClientError('KMS_ANSWER_INVALID', `${call.path} answered ${status} without a JSON object`);
  } finally {
    if (!keep) call.socket.destroy();
  }
}

async function exchange({ socket, keepOpen, host, path, body, signal, token }: PrpcCall): Promise<UnpooledResponse> {
  const began = performance.now();
  try {
    return await requestOver(socket, new URL(`https://${host}${path}?json`), {
      body: JSON.stringify(body),
      headers: {
        ...traceHeaders(),
        'Content-Type': 'application/json',
        Connection: keepOpen ? 'keep-alive' : 'close',
        ...(token ? { Authorization: `Bearer ${token}` } : {}),
      },
      maxBytes: MAX_RESPONSE_BYTES,
      signal,
    });
  } catch (cause) {
    if (cause instanceof BodyTooLarge) throw new KmsClientError('KMS_ANSWER_INVALID', cause.message);
    if (!signal.aborted) throw new KmsClientError('KMS_UNREACHABLE', `${path} was not answered`, { cause });
    const waited = `${path} was not answered within ${Math.round(performance.now() - began)} ms`;
    throw new KmsClientError('KMS_UNREACHABLE', waited, { cause: signal.reason });
  }
}
