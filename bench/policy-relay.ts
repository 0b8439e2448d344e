// A relay before a policy service. If it drops the request ids, a KMS opens a connection for each request.
import { once } from 'node:events';
import { createServer } from 'node:http';
import type { AddressInfo } from 'node:net';
import { buffer } from 'node:stream/consumers';
import { REQUEST_ID } from '../src/kms/policy/webhook/webhook-calls.ts';

const JSON_TYPE = { 'content-type': 'application/json' };

/**
 * Listens on one free port of all these addresses, and returns that port.
 * @param service the host and port of the policy service
 */
export async function startRelay(service: string, addresses: readonly string[], ids: 'keep' | 'drop'): Promise<number> {
  let port = 0;
  for (const address of addresses) {
    const relay = createServer((asked, response) => {
      const forward = async (): Promise<void> => {
        const body = asked.method === 'POST' ? { method: 'POST', body: await buffer(asked) } : {};
        const answer = await fetch(`http://${service}${asked.url}`, { headers: JSON_TYPE, ...body });
        const members = (await answer.json()) as Record<string, unknown>;
        const id = ids === 'keep' ? asked.headers[REQUEST_ID.header] : undefined;
        response.writeHead(answer.status, JSON_TYPE).end(JSON.stringify({ ...members, [REQUEST_ID.member]: id }));
      };
      forward().catch(() => response.destroy());
    });
    await once(relay.listen(port, address).unref(), 'listening');
    port = (relay.address() as AddressInfo).port;
  }
  return port;
}
