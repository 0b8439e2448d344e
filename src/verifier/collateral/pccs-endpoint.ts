import type { CollateralRequest, QuoteCollateral } from '../../attestation/collateral.ts';
import { type PccsGet, requestCollateral } from '../../attestation/dcap/ask-pccs.ts';
import { pccsPin } from '../../attestation/dcap/pccs-pin.ts';
import { isSuccess } from '../../attestation/dcap/pccs-answers.ts';
import { CollateralError } from '../../lib/errors/collateral-error.ts';
import { BodyTooLarge } from '../../http/client/bounded-body.ts';
import type { HttpClient, HttpRequest, HttpResponse } from '../../http/client/client.ts';
import {
  NoResponse,
  addressOf,
  isCertificateRefused,
  networkError,
  UnwantedStatus,
} from '../../http/client/failures.ts';

/** Bytes of one response; the largest list of PCK certificates Intel ever revoked takes some hundred KiB. */
const MAX_BODY_BYTES = 8 * 1024 * 1024;

export interface EndpointOptions {
  readonly http: HttpClient;
  /** Milliseconds to wait for a service that limits the request rate. */
  readonly waitMs: number;
  /** Milliseconds one request may take. */
  readonly requestMs: number;
  readonly signal: AbortSignal;
}

/**
 * The four responses of one PCCS or of Intel, put together (notes/attestation.md section 6.6). Nothing is verified. When
 * one request fails the others are given up.
 * @param url as configured, with or without the API's path
 * @throws CollateralError COLLATERAL_UNAVAILABLE, its cause NoResponse or UnwantedStatus; COLLATERAL_ANSWER_INVALID
 */
export async function askPccs(
  url: string,
  wanted: CollateralRequest,
  { http, waitMs, requestMs, signal }: EndpointOptions,
): Promise<QuoteCollateral> {
  const failed = new AbortController();
  const request = { timeoutMs: requestMs, signals: [signal, failed.signal], rateLimit: { waitMs } };
  try {
    return await requestCollateral(url, wanted, pccsGetter(http, url, request));
  } catch (error) {
    failed.abort();
    throw error;
  }
}

/**
 * One GET on behalf of a PCCS. The pin in its address holds for its own origin alone: the root CRL may be elsewhere.
 * @param service as configured
 * @throws as `HttpClient.request`
 */
export async function getOfPccs(
  http: HttpClient,
  service: string,
  url: string,
  request: HttpRequest & { readonly maxBytes: number },
): Promise<HttpResponse> {
  const { origin, hostname, port } = new URL(service);
  if (new URL(url).origin !== origin) return http.request(url, request);
  try {
    return await http.request(url, { ...request, pin: pccsPin(service) });
  } catch (error) {
    if (!isCertificateRefused(error)) throw error;
    throw new NoResponse(
      'its TLS certificate is not trusted (for a self-signed one, end the address with #sha256= and the fingerprint ' +
        `from \`openssl s_client -connect ${hostname}:${port || 443} </dev/null | openssl x509 -noout -fingerprint -sha256\`, run on its own machine; ` +
        'for a private CA, set NODE_EXTRA_CA_CERTS)',
      { cause: networkError(error) },
    );
  }
}

/** @param service as configured */
export function pccsGetter(
  http: HttpClient,
  service: string,
  options: HttpRequest & { readonly maxBytes?: number },
): PccsGet {
  return async (url, { mayBeMissing }) => {
    try {
      const response = await getOfPccs(http, service, url, { maxBytes: MAX_BODY_BYTES, ...options });
      if (isSuccess(response) || (mayBeMissing && response.status !== 429))
        return { ...response, body: new Uint8Array(response.body) };
      throw new UnwantedStatus(response.status);
    } catch (cause) {
      if (cause instanceof BodyTooLarge)
        throw new CollateralError('COLLATERAL_ANSWER_INVALID', `collateral service ${addressOf(url)}`, { cause });
      if (cause instanceof NoResponse || cause instanceof UnwantedStatus)
        throw new CollateralError('COLLATERAL_UNAVAILABLE', `collateral service ${addressOf(url)}`, { cause });
      throw cause;
    }
  };
}
