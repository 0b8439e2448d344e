// Serves one application by Connect and gRPC over mutual TLS, and keeps calling another. docker-compose.yaml has its variables.
import { createSecureServer } from 'node:http2';
import { setTimeout as sleep } from 'node:timers/promises';
import { createClient } from '@connectrpc/connect';
import { createGrpcTransport } from '@connectrpc/connect-node';
import { DstackClient, mutualTls } from '@dstack/sdk';
import { Stamper } from './stamp-pb.ts';
import { readMaxBytes, stamper } from './stamper.ts';

const { LISTEN_ADDRESS, CALLER_APP_ID, PEER_ADDRESS, PEER_APP_ID } = process.env;
const say = (line: string): boolean => process.stdout.write(`${line}\n`);

// It follows the agent's renewals, and each handshake takes its newest certificate.
const tls = await mutualTls();
const key = await new DstackClient().getKey('stamp');

// No other application gets as far as the handler.
const server = tls.secure(createSecureServer({ allowHTTP1: true }, stamper(tls, key, say)), [CALLER_APP_ID]);
server.on('tlsClientError', (error) => say(`refused a client: ${error.message}`));
const { hostname, port } = new URL(`tcp://${LISTEN_ADDRESS}`);
server.listen(Number(port), hostname.replace(/^\[|\]$/g, ''), () => say(`serves as ${tls.spiffe_id}`));

// gRPC reaches the services in Go and Python too. createConnectTransport takes the same nodeOptions.
const nodeOptions = tls.clientOptions([PEER_APP_ID]);
const client = createClient(
  Stamper,
  createGrpcTransport({ baseUrl: `https://${PEER_ADDRESS}`, nodeOptions, readMaxBytes }),
);

const stopping = new AbortController();
process.once('SIGTERM', () => {
  stopping.abort();
  // The server stops listening, and open calls get eight seconds to finish. Docker kills the process after ten.
  void tls.shutdown({ timeoutMs: 8_000 }).then((isWhole) => say(isWhole ? 'stopped' : 'stopped, and cut open calls'));
});
while (!stopping.signal.aborted) {
  try {
    const { stamp } = await client.stamp({ text: 'invoice 1' }, { timeoutMs: 10_000 });
    say(`got the stamp ${Buffer.from(stamp).toString('hex')}`);
  } catch (error) {
    say(`failed: ${String(error)}`);
  }
  await sleep(250);
}
