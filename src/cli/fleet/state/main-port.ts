// Public requests to a machine whose root is not known yet. The caller judges its certificate.
import { type GetMetaResponse, KMS } from '../../../../gen/dstack/kms/v1/kms_pb.ts';
import { raTlsConnect } from '../../../client/ra-tls-connect.ts';
import { readPrpcResponse } from '../../../http/client/prpc-response.ts';
import { defaultRoute } from '../../../http/client/route.ts';
import { requestOver, type UnpooledResponse } from '../../../http/client/unpooled.ts';
import { equalBytes } from '../../../lib/encoding/bytes.ts';
import { CommandError } from '../../../lib/errors/command-error.ts';
import { decodeResponse } from '../../shared/admin/prpc-messages.ts';
import { hostOf, portOf } from '../../shared/fleet-file/fleet-schema.ts';
import { refused } from '../run.ts';

/** Milliseconds. */
const CONNECT_MS = 5_000;
export const SLOW_CALL_MS = 35_000;
const MAX_BYTES = 2 ** 21;

export interface MainAnswer extends UnpooledResponse {
  /** The handshake has shown that the server has its key. */
  readonly certificate: Uint8Array;
  /** Milliseconds by which the server's clock is ahead of this machine's; null if it shows no time. */
  readonly clockAhead: number | null;
}

/**
 * Sends one GET request to a KMS's main port. It accepts any certificate, and returns it with the response for the
 * caller to check.
 * @throws KmsClientError, CommandError UNAVAILABLE
 */
export async function askMainPort(url: string, path: string): Promise<MainAnswer> {
  let certificate: Uint8Array = new Uint8Array();
  const acceptAndKeep = async (shown: Uint8Array): Promise<null> => {
    certificate = shown;
    return null;
  };
  const { socket } = await raTlsConnect({
    host: hostOf(url),
    port: portOf(url),
    trust: { rootPem: null, check: acceptAndKeep },
    client: null,
    openTransport: defaultRoute(),
    connectTimeoutMs: CONNECT_MS,
    signal: AbortSignal.timeout(SLOW_CALL_MS),
  });
  try {
    const request = { body: null, headers: {}, maxBytes: MAX_BYTES, signal: AbortSignal.timeout(SLOW_CALL_MS) };
    const response = await requestOver(socket, new URL(path, url), request);
    const clockAhead = Date.parse(response.date ?? '') - Date.now();
    return { ...response, certificate, clockAhead: Number.isNaN(clockAhead) ? null : clockAhead };
  } catch (cause) {
    throw new CommandError('UNAVAILABLE', `${url} gives no answer`, { cause });
  } finally {
    socket.destroy();
  }
}

/**
 * Calls GetMeta.
 * @param certificate the certificate that the server must have; null for any
 * @throws CommandError REFUSED, and what `askMainPort` throws
 */
export async function metaOf(url: string, certificate: Uint8Array | null): Promise<GetMetaResponse> {
  const answer = await askMainPort(url, `/prpc/${KMS.method.getMeta.name}?json`);
  const { fields, error } = readPrpcResponse(answer.body);
  if (answer.status !== 200 || fields === null || !equalBytes(answer.certificate, certificate ?? answer.certificate))
    throw refused(
      `${url} gave no usable answer to GetMeta: ${error ?? `the response (HTTP status ${answer.status}) does not seem to come from the expected KMS`}`,
    );
  return decodeResponse(KMS.method.getMeta, fields);
}
