import { randomUUID } from 'node:crypto';
import { z } from 'zod';
import { isJsonObject } from '../../../lib/encoding/json-fields.ts';
import { namingFields, PolicyError } from '../../../lib/errors/policy-error.ts';
import { HttpClient } from '../../../http/client/client.ts';
import { type MatchedResponse, matchedResponses } from '../matched-responses.ts';
import {
  NO_REVISION,
  rememberedIn,
  revisionNumber,
  revisionSchema,
  SEEN_HEADER,
  writeRevision,
} from '../../authorization/revision.ts';
import type { OfferedRevision, SeenRevision } from '../seen-revision.ts';
import { type AttemptOptions, Failover } from './failover.ts';
import { shownText } from './shown-text.ts';
import { webhookAddress } from './webhook-address.ts';
import { hasFileCalls, malformedExtensions, REQUEST_ID } from './webhook-calls.ts';
import { traceHeaders } from '../../../lib/log/trace.ts';

const MAX_RESPONSE_BYTES = 64 * 1024;
/** Characters of a bad response that are kept for the log. */
const MAX_QUOTED = 512;

const offeredRevision = z.object({
  ...revisionSchema.shape,
  follows: revisionNumber.nullish(),
  told: z.boolean().optional().catch(undefined),
});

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
  /** Missing where the policy has no numbers. */
  readonly policyRevision: number | undefined;
  /** What a log or a caller may see of a reason in the response. */
  shown(reason: string): string;
  /** The value in the response. @throws PolicyError BACKEND_UNAVAILABLE (status), BACKEND_ANSWER_INVALID */
  read<T>(schema: z.ZodType<T>): T;
}

/**
 * Sends `body`, or GET for null, to `path` below the configured URL; "" is the URL itself. No redirects.
 * @throws PolicyError BACKEND_UNAVAILABLE when there is no response; PolicyWentBack
 */
export type WebhookExchange = (path: string, body: string | null) => Promise<WebhookResponse>;

export function createWebhookExchange(
  configured: string,
  version: string,
  timeoutMs: number,
  onAnswer?: (json: unknown) => void,
  ca?: readonly string[],
  seen?: SeenRevision,
  failover = new Failover(),
): WebhookExchange {
  const address = webhookAddress(configured);
  const common = { 'user-agent': `dstack-kms/${version}`, accept: '*/*', ...address.headers };
  const send = matchedResponses(new HttpClient(undefined, ca), REQUEST_ID.member);
  // Each attempt is held against the highest revision at its own start.
  const attempt = async (path: string, body: string | null, limits: AttemptOptions) => {
    const id = randomUUID();
    const headers = { ...common, [REQUEST_ID.header]: id };
    const asked = seen?.highest ?? NO_REVISION;
    if (asked.number > 0) Object.assign(headers, { [SEEN_HEADER]: writeRevision(asked) });
    if (body !== null) Object.assign(headers, traceHeaders(), { 'content-type': 'application/json' });
    const request = { headers, body, maxBytes: MAX_RESPONSE_BYTES, ...limits };
    return { ...(await send(address.url(path), id, request)), asked };
  };
  return async (path, body) => {
    const shownUrl = address.shownUrl(path);
    const { status, text, json, avoidAddress, asked } = await failover
      .ask(timeoutMs, (limits) => attempt(path, body, limits))
      .catch((cause: unknown) => {
        throw new PolicyError('BACKEND_UNAVAILABLE', `error sending request for url (${shownUrl})`, { cause });
      });
    // `dstack policy serve` has no provider, and words its answers for anybody.
    const shown = (said: string): string => (hasFileCalls({ json }) ? said : shownText(said, body ?? ''));
    // `slice` counts UTF-16 units, so it can end in half a character but never fail.
    const quoted = (): string => shown(address.redact(text)).slice(0, MAX_QUOTED);
    onAnswer?.(json);
    const isSuccess = status >= 200 && status <= 299;
    const offered = revisionIn(json);
    try {
      if (isSuccess && isJsonObject(json)) seen?.accept(offered, asked);
    } catch (error) {
      avoidAddress();
      throw error;
    } finally {
      seen?.noteOfService(rememberedIn(json) ?? NO_REVISION);
    }
    return {
      status,
      json,
      policyRevision: offered.number || undefined,
      avoidAddress,
      shown,
      read(schema) {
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

/** Another party's service may have a member of this name with a meaning of its own. */
function revisionIn(json: unknown): OfferedRevision {
  const member = isJsonObject(json) ? json['policyRevision'] : undefined;
  return member === undefined ? NO_REVISION : (offeredRevision.safeParse(member).data ?? NO_REVISION);
}

/** The value in a response, with the revision that it was decided by. */
export function withRevision<T extends object>(value: T, { policyRevision }: WebhookResponse): T {
  return policyRevision === undefined ? value : { ...value, policyRevision };
}
