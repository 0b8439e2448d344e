import { once } from 'node:events';
import { createServer, get } from 'node:https';
import type { AddressInfo } from 'node:net';
import { onTestFinished } from 'vitest';
import { call } from '../running-agent.ts';
import type { VerifiableMachine } from './machines.ts';

/** A TLS key of a machine, with its chain in PEM; attested unless `isAttested` is false. */
export async function tlsKeyOf({ agent }: VerifiableMachine, isAttested = true) {
  const request = { subject: 'x', usage_ra_tls: isAttested, usage_server_auth: true };
  const { json } = await call(agent.directory.dstackSock, 'http://localhost/GetTlsKey', request);
  return { key: String(json['key']), cert: (json['certificate_chain'] as string[]).join('') };
}

/** A server with this key that passes each request on to a machine. Returns its URL. */
export async function relayTo(machine: VerifiableMachine, tls: { key: string; cert: string }): Promise<string> {
  const server = createServer(tls, (request, response) => {
    get(`${machine.url}${request.url}`, { rejectUnauthorized: false, agent: false }, (answer) =>
      answer.pipe(response.writeHead(answer.statusCode ?? 502)),
    ).on('error', () => response.destroy());
  });
  onTestFinished(() => void server.close());
  await once(server.listen(0, '127.0.0.1'), 'listening');
  return `https://127.0.0.1:${(server.address() as AddressInfo).port}`;
}
