// @ts-check
// Serves the attestation endpoint of the TypeScript SDK (endpoints.ts).
import { createServer } from 'node:http';
import { DstackClient, DstackClientV1 } from '@dstack/sdk';

const [generation, socket, ...certificates] = process.argv.slice(2);
const client = generation === 'v1' ? new DstackClientV1(socket) : new DstackClient(socket);
const endpoint = client.attestationEndpoint({ certificates });

const server = createServer((request, response) => {
  endpoint(request, response);
  process.stdout.write('asked\n');
  response.once('close', () => response.writableEnded || process.stdout.write('left\n'));
});
server.listen({ host: '127.0.0.1', port: 0, backlog: 4096 }, () =>
  process.stdout.write(`${Object(server.address()).port}\n`),
);
