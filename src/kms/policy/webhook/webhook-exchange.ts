import { randomUUID } from 'node:crypto';
import type { z } from 'zod';
import { namingFields, PolicyError } from '../../../lib/errors/policy-error.js';
import { HttpClient } from '../../../http/client/client.js';
import { type MatchedResponse, matchedResponses } from '../matched-responses.js';
import { webhookAddress } from './webhook-address.js';
import { malformedExtensions, REQUEST_ID } from './webhook-calls.js';
import { traceHeaders } from '../../../lib/log/trace.js';

const MAX_RESPONSE_BYTES = 64 * 1024;
/** Characters of a bad response that are kept for the log. */
export const MAX_QUOTED = 512;

/** The service answered with a status other than 2xx. */
export class WebhookStatusError extends PolicyError {
  override readonly name = 'PolicyError';
  readonly httpStatus: number;

  constructor(httpStatus: number, message: string) {
    super('BACKEND_UNAVAILABLE', message);
    this.httpStatus = httpStatus;
  }
}

export interface WebhookResponse extends Pick<MatchedResponse, 'avoidAddress'> {
  readonly status: number;
  /** Undefined, which fits no schema, when the body is not JSON. */
  readonly json: unknown;
  /** The value in the response. @throws PolicyError BACKEND_UNAVAILABLE (status), BACKEND_ANSWER_INVALID */
  read<T>(schema: z.ZodType<T>): T;
}

/**
 * Sends `body`, or GET for null, to `path` below the configured URL; "" is the URL itself. No redirects.
 * @throws PolicyError BACKEND_UNAVAILABLE when there is no response
 */
export type WebhookExchange = (path: string, body: string | null) => Promise<WebhookResponse>;

export function createWebhookExchange(
  configured: string,
  version: string,
  timeoutMs: number,
  onAnswer?: (json: unknown) => void,
  ca?: readonly string[],
): WebhookExchange {
  const address = webhookAddress(configured);
  const common = { 'user-agent': `dstack-kms/${version}`, accept: '*/*', ...address.headers };
  const send = matchedResponses(new HttpClient(undefined, ca), REQUEST_ID.member);
  return async (path, body) => {
    const shownUrl = address.shownUrl(path);
    const id = randomUUID();
    const headers = { ...common, [REQUEST_ID.header]: id };
    if (body !== null) Object.assign(headers, traceHeaders(), { 'content-type': 'application/json' });
    const request = { headers, body, timeoutMs, maxBytes: MAX_RESPONSE_BYTES };
    const { status, text, json, avoidAddress } = await send(address.url(path), id, request).catch((cause: unknown) => {
      throw new PolicyError('BACKEND_UNAVAILABLE', `error sending request for url (${shownUrl})`, { cause });
    });
    // `slice` counts UTF-16 units, so it can end in half a character but never fail.
    const quoted = (): string => address.redact(text).slice(0, MAX_QUOTED);
    onAnswer?.(json);
    return {
      status,
      json,
      avoidAddress,
      read(schema) {
        const isSuccess = status >= 200 && status <= 299;
        const parsed = isSuccess ? schema.safeParse(json) : null;
        if (parsed?.success === true) return parsed.data;
        avoidAddress();
        if (parsed === null)
          throw new WebhookStatusError(status, `auth api ${shownUrl} returned ${status}: ${quoted()}`);
        const error = new PolicyError(
          'BACKEND_ANSWER_INVALID',
          `failed to decode response from ${shownUrl}, status=${status}, body=${quoted()}`,
          { cause: parsed.error },
        );
        throw namingFields(error, malformedExtensions(parsed.error));
      },
    };
  };
}
