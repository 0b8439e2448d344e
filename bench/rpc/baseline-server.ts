// The servers that ours are compared with. Each reads the request and answers a constant.
import { readFileSync } from 'node:fs';
import { createServer as createHttp2Server } from 'node:http2';
import { createServer as createHttpsServer } from 'node:https';
import { constants } from 'node:crypto';
import { join } from 'node:path';

const [kind, address = '', keys = ''] = process.argv.slice(2);
const listening = (): void => void process.stdout.write('listening\n');

/** The Connect library's adapter with its defaults. The answer has the size of a key with its signature chain. */
async function connect(): Promise<void> {
  const { connectNodeAdapter } = await import('@connectrpc/connect-node');
  const { GuestAgent } = await import('../../gen/dstack/guestagent/v1/guest_agent_pb.ts');
  const answer = { key: Buffer.alloc(32), signatureChain: [Buffer.alloc(65), Buffer.alloc(65)] };
  const adapter = connectNodeAdapter({ routes: (router) => router.service(GuestAgent, { getKey: () => answer }) });
  createHttp2Server(adapter).listen(address, listening);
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

if (kind === 'connect') await connect();
else https(kind === 'mtls');
