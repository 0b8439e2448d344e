import { httpEndpoint } from '../../http/client/http-endpoint.ts';
import { vsockConnector } from '../../native/vsock-connector.ts';

/** Milliseconds. The machine does not stay up for a host that does not listen. */
const NOTIFY_MS = 5_000;
const MAX_RESPONSE_BYTES = 64 * 1024;

/**
 * Sends one event to the host's API (notes/guest-agent.md section 11). Rejects when the host does not take it.
 * @param address `host_api_url` of the system configuration, such as `vsock://2:12000/api`
 * @throws TypeError for an address of another kind
 */
export async function sendToHost(address: string, event: string, payload: string): Promise<void> {
  const { origin, http } = httpEndpoint(address, vsockConnector);
  const { status, body } = await http.request(`${origin}/Notify?json`, {
    headers: { 'content-type': 'application/json' },
    body: JSON.stringify({ event, payload }),
    timeoutMs: NOTIFY_MS,
    maxBytes: MAX_RESPONSE_BYTES,
  });
  if (status !== 200) throw new Error(`the host answered ${status}: ${body.toString().slice(0, 512)}`);
}
