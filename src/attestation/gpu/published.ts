import { parseBase64 } from '../../lib/encoding/base64.ts';
import { JsonFields } from '../../lib/encoding/json-fields.ts';
import { CollateralError } from '../../lib/errors/collateral-error.ts';
import { MAX_OCSP_LENGTH } from '../../lib/x509/ocsp.ts';
import type { GpuQuestion } from './options.ts';
import { MAX_REFERENCE_LENGTH } from './reference.ts';

/**
 * NVIDIA's services, or others that answer like them. Answers are signed, but the id of a file is not: a service could give
 * that of another driver with the same product and version (notes/gpu-evidence.md section 4.1).
 */
export interface GpuServices {
  /** Has the files of reference measurements, each under its id. */
  readonly rimUrl: string;
  readonly ocspUrl: string;
}

export const NVIDIA_SERVICES: GpuServices = {
  rimUrl: 'https://rim.attestation.nvidia.com/v1/rim',
  ocspUrl: 'https://ocsp.ndis.nvidia.com',
};

/** Bytes of the longest answer; files of reference measurements come as base64 in JSON. */
export const MAX_PUBLISHED_LENGTH: Readonly<Record<GpuQuestion['kind'], number>> = {
  reference: 2 * MAX_REFERENCE_LENGTH,
  status: MAX_OCSP_LENGTH,
};

/**
 * Names an answer by a URL of its own. For OCSP that is the address of a GET request (RFC 6960 appendix A.1), although
 * the request is sent with POST.
 */
export function publishedUrl(
  { key, request }: GpuQuestion,
  { rimUrl, ocspUrl }: GpuServices = NVIDIA_SERVICES,
): string {
  return request === null
    ? `${rimUrl}/${key}`
    : `${ocspUrl}/${encodeURIComponent(Buffer.from(request).toString('base64'))}`;
}

/** The inverse of `readPublished`: the body a service sends. */
export function publishedBody({ kind, key }: GpuQuestion, answer: Uint8Array): Uint8Array {
  if (kind === 'status') return answer;
  return Buffer.from(JSON.stringify({ id: key, rim: Buffer.from(answer).toString('base64'), rim_format: 'TCG' }));
}

/** How a service is asked. */
export interface GpuRequest {
  readonly url: string;
  /** Nothing for a GET. */
  readonly request: {
    readonly method?: 'POST';
    readonly headers?: Readonly<Record<string, string>>;
    readonly body?: Uint8Array<ArrayBuffer>;
  };
}

export function gpuRequest(question: GpuQuestion, services: GpuServices): GpuRequest {
  if (question.request === null) return { url: publishedUrl(question, services), request: {} };
  const headers = { 'content-type': 'application/ocsp-request', accept: 'application/ocsp-response' };
  return { url: services.ocspUrl, request: { method: 'POST', headers, body: new Uint8Array(question.request) } };
}

/**
 * Takes an answer out of the body that a service sent; verifies nothing.
 * @throws CollateralError COLLATERAL_ANSWER_INVALID
 */
export function readPublished({ kind }: GpuQuestion, body: Uint8Array): Uint8Array {
  if (kind === 'status') return body;
  const fields = JsonFields.parse(
    Buffer.from(body).toString('utf8'),
    'reference measurements',
    MAX_PUBLISHED_LENGTH.reference,
    (detail, options) => new CollateralError('COLLATERAL_ANSWER_INVALID', detail, options),
  );
  const file = parseBase64(fields.string('rim'));
  if (file === null) throw fields.refusal('rim', 'is not base64');
  return file;
}
