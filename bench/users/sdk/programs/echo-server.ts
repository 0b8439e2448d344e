// An application that echoes each body, as a public site and over mutual TLS. The argument is the agent's socket.
import { once } from 'node:events';
import { writeFileSync } from 'node:fs';
import type { RequestListener } from 'node:http';
import { createServer, type Server } from 'node:https';
import type { AddressInfo } from 'node:net';
import type * as Sdk from '../../../../sdk/typescript/src/index.ts';
import { importPackage, type Site, takeOrders } from './orders.ts';

const { DstackClient, mutualTls } = await importPackage<typeof Sdk>('@dstack/sdk');
const [endpoint] = process.argv.slice(2);
/** The connections must outlast the turns of the other callers. */
const KEPT = { keepAliveTimeout: 60_000 };

const echo: RequestListener = (request, response) => {
  const chunks: Buffer[] = [];
  request.on('data', (chunk: Buffer) => chunks.push(chunk));
  request.once('end', () => response.end(request.method === 'GET' ? 'hello' : Buffer.concat(chunks)));
};

async function urlOf(server: Server): Promise<string> {
  await once(server.listen(0, '127.0.0.1'), 'listening');
  return `https://127.0.0.1:${(server.address() as AddressInfo).port}`;
}

// The one order is the path at which the site's certificate is stored.
await takeOrders<string>(async (certificates): Promise<Site> => {
  const client = new DstackClient(endpoint);
  const { key, certificate_chain: chain } = await client.getTlsKey({ subject: 'site', altNames: ['127.0.0.1'] });
  writeFileSync(certificates, chain[0] ?? '');
  const attestation = client.attestationEndpoint({ certificates });
  const site = createServer({ ...KEPT, key, cert: chain.join('\n') }, (request, response) =>
    (request.url?.startsWith('/attestation') ? attestation : echo)(request, response),
  );
  const tls = await mutualTls({ endpoint });
  const mutual = tls.secure(createServer(KEPT, echo), [(await client.info()).app_id]);
  return { siteUrl: await urlOf(site), siteCa: chain.at(-1) ?? '', mutualUrl: await urlOf(mutual) };
});
