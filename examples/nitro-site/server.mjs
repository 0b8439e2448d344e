// @ts-check
// Ends TLS inside an enclave, and serves evidence that names its key. See docs/guides/aws.md.
import { readFileSync } from 'node:fs';
import { createServer } from 'node:https';
import { join } from 'node:path';
import { DstackClient } from '@dstack/sdk';

const [folder] = process.argv.slice(2);
if (!folder) throw new Error('usage: node server.mjs <folder with key.pem and certificate.pem>');

const certificate = join(folder, 'certificate.pem');
const attestation = new DstackClient().attestationEndpoint({ certificates: [certificate] });
const tls = { key: readFileSync(join(folder, 'key.pem')), cert: readFileSync(certificate), handshakeTimeout: 10_000 };

// An enclave's loopback is down, and a unix socket needs none.
createServer(tls, (request, response) => {
  if (request.url?.split('?')[0] === '/attestation') attestation(request, response);
  // Put your application here.
  else response.end('hello from inside the enclave\n');
}).listen(join(folder, 'https.sock'));
