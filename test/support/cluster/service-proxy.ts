import { randomInt } from 'node:crypto';
import { once } from 'node:events';
import { connect, createServer } from 'node:net';
import { pipeline } from 'node:stream';
import { setTimeout as sleep } from 'node:timers/promises';
import { cleanups } from '../cleanups.ts';
import { run } from './programs.ts';

interface EndpointSlice {
  readonly ports: readonly { readonly port: number }[] | null;
  readonly endpoints:
    | readonly { readonly addresses: readonly [string]; readonly conditions: { readonly ready: boolean } }[]
    | null;
}

export async function readyEndpoints(service: string): Promise<readonly { host: string; port: number }[]> {
  const text = await run('kubectl', 'get', 'endpointslices', '-ojson', `-lkubernetes.io/service-name=${service}`);
  return (JSON.parse(text) as { items: EndpointSlice[] }).items.flatMap(({ ports, endpoints }) =>
    (endpoints ?? [])
      .filter(({ conditions }) => conditions.ready)
      .map(({ addresses: [host] }) => ({ host, port: ports?.[0]?.port ?? 0 })),
  );
}

/**
 * Stands in for kube-proxy, which changes kernel settings of the machine. Like it, this sends each connection to a
 * random ready endpoint of the Service, learns of changes late, and never tries a second endpoint.
 */
export async function proxyService(service: string, host: string, port: number): Promise<void> {
  let endpoints = await readyEndpoints(service);
  const server = createServer({ noDelay: true }, (client) => {
    const endpoint = endpoints[randomInt(Math.max(1, endpoints.length))];
    if (endpoint === undefined) client.resetAndDestroy();
    else pipeline(client, connect({ ...endpoint, noDelay: true }), client, () => undefined);
  });
  await once(server.listen(port, host), 'listening');
  const following = (async (): Promise<void> => {
    while (server.listening) [endpoints] = await Promise.all([readyEndpoints(service), sleep(1000)]);
  })();
  cleanups.push(() => {
    server.close();
    return following;
  });
}
