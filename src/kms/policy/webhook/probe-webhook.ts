import { parseIfJson } from '../../../lib/encoding/json-limits.ts';
import { PolicyError } from '../../../lib/errors/policy-error.ts';
import { HttpClient } from '../../../http/client/client.ts';
import { Failover } from './failover.ts';
import { webhookAddress } from './webhook-address.ts';

const PROBE_MS = 5_000;
const MAX_RESPONSE_BYTES = 64 * 1024;

/**
 * Checks that a policy service responds, and asks for no decision. Any status below 500 will do: only decisions are
 * part of every service's API.
 * @param onAnswer gets the JSON of the response, whatever its status
 * @param ca as in `WebhookOptions`
 * @throws PolicyError BACKEND_UNAVAILABLE
 */
export async function probeWebhook(
  url: string,
  onAnswer?: (json: unknown) => void,
  ca?: readonly string[],
  failover = new Failover(),
): Promise<void> {
  const address = webhookAddress(url);
  const unavailable = (cause: unknown): PolicyError =>
    new PolicyError('BACKEND_UNAVAILABLE', `no answer of the auth api ${address.shownUrl('')}`, { cause });
  const http = new HttpClient(undefined, ca);
  const { status, json } = await failover
    .ask(PROBE_MS, async (limits) => {
      const request = { maxBytes: MAX_RESPONSE_BYTES, isAlone: true, mayRepeat: () => false, ...limits };
      const response = await http.request(address.url(''), request);
      return { ...response, json: parseIfJson(response.body.toString()) };
    })
    .catch((cause: unknown) => {
      throw unavailable(cause);
    });
  onAnswer?.(json);
  if (status >= 500) throw unavailable(new Error(`it answered ${status}`));
}
