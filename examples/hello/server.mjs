// @ts-check
// Signs messages with a derived key, for clients that know a sealed API key. See docs/guides/quick-start.md.
import { createHash, createHmac, timingSafeEqual } from 'node:crypto';
import { createServer } from 'node:http';
import { DstackClient } from '@dstack/sdk';

const { SIGNING_KEY, API_KEY, HOST = '127.0.0.1', PORT = '3000' } = process.env;
if (!SIGNING_KEY) throw new Error('SIGNING_KEY is missing: start this with `dstack run --key SIGNING_KEY=signing`');
if (!API_KEY) throw new Error('API_KEY is missing or empty: seal it with `dstack env seal`');
const signingKey = Buffer.from(SIGNING_KEY, 'hex');
const attestation = new DstackClient().attestationEndpoint();

/** @typedef {[status: number, body: unknown]} Reply */

/** @param {string} text */
const sha256 = (text) => createHash('sha256').update(text).digest();

/** @type {(message: string, authorization: string) => Reply} */
function sign(message, authorization) {
  if (!timingSafeEqual(sha256(authorization), sha256(`Bearer ${API_KEY}`))) return [403, { error: 'wrong API key' }];
  return [200, { mac: createHmac('sha256', signingKey).update(message).digest('hex') }];
}

/** @type {(url: string, authorization: string) => Reply} */
function route(url, authorization) {
  if (!URL.canParse(url, 'http://localhost')) return [400, { error: 'malformed URL' }];
  const { pathname, searchParams } = new URL(url, 'http://localhost');
  if (pathname === '/sign') return sign(searchParams.get('message') ?? '', authorization);
  return [pathname === '/' ? 200 : 404, { paths: ['/sign?message=', '/attestation'] }];
}

// Process 1 of a container ignores every signal that it has no handler for.
for (const signal of ['SIGTERM', 'SIGINT']) process.on(signal, () => process.exit(0));

createServer((request, response) => {
  const { url = '/', headers } = request;
  if (url.split('?')[0] === '/attestation') return attestation(request, response);
  const [status, body] = route(url, headers.authorization ?? '');
  return void response.writeHead(status, { 'content-type': 'application/json' }).end(`${JSON.stringify(body)}\n`);
}).listen(Number(PORT), HOST, () => process.stdout.write(`listening on http://${HOST}:${PORT}\n`));
