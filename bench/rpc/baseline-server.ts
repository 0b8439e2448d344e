// The servers that ours are compared with. Each reads the request and answers a constant.
import { readFileSync } from 'node:fs';
import { createServer as createHttp2Server, type ServerHttp2Stream } from 'node:http2';
import { createServer as createHttpsServer } from 'node:https';
import { constants } from 'node:crypto';
import { join } from 'node:path';
import { fileURLToPath } from 'node:url';
import type { sendUnaryData, ServiceDefinition } from '@grpc/grpc-js';

const [kind, address = '', keys = ''] = process.argv.slice(2);
const listening = (): void => void process.stdout.write('listening\n');

/** The core API, without the compatibility layer. The message has the size of a key with its signature chain. */
function http2(): void {
  const answer = Buffer.alloc(5 + 168);
  answer.writeUInt32BE(168, 1);
  const server = createHttp2Server().on('stream', (stream: ServerHttp2Stream) => {
    stream.on('wantTrailers', () => stream.sendTrailers({ 'grpc-status': '0' }));
    stream.resume().on('end', () => {
      stream.respond({ 'content-type': 'application/grpc' }, { waitForTrailers: true });
      stream.end(answer);
    });
  });
  server.listen(address, listening);
}

async function grpcJs(): Promise<void> {
  const { Server, ServerCredentials } = await import('@grpc/grpc-js');
  const { loadSync } = await import('@grpc/proto-loader');
  const includeDirs = [fileURLToPath(new URL('../../../proto', import.meta.url))];
  const schema = loadSync('dstack/guestagent/v1/guest_agent.proto', { includeDirs });
  const answer = { key: Buffer.alloc(32), signatureChain: [Buffer.alloc(65), Buffer.alloc(65)] };
  const server = new Server();
  server.addService(schema['dstack.guestagent.v1.GuestAgent'] as ServiceDefinition, {
    GetKey: (_: unknown, done: sendUnaryData<object>) => done(null, answer),
  });
  server.bindAsync(`unix:${address}`, ServerCredentials.createInsecure(), (error) => {
    if (error !== null) throw error;
    listening();
  });
}

/** The certificates of the KMS. Like the KMS it issues no session tickets, which would make it dearer. */
function https(requestCert: boolean): void {
  const [key, cert, ca] = ['rpc.key', 'rpc.crt', 'tmp-ca.crt'].map((name) => readFileSync(join(keys, name), 'utf8'));
  const options = { key, cert, ca, requestCert, secureOptions: constants.SSL_OP_NO_TICKET };
  const server = createHttpsServer(options, (request, response) => {
    request.resume().on('end', () => response.end('{}'));
  });
  server.listen(Number(address), '127.0.0.1', listening);
}

if (kind === 'http2') http2();
else if (kind === 'grpc-js') await grpcJs();
else https(kind === 'mtls');
