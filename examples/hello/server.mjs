// @ts-check
// Signs messages with a derived key, for clients that know a sealed API key. See docs/guides/quick-start.md.
import { createHash, createHmac, timingSafeEqual } from 'node:crypto';
import { once } from 'node:events';
import { createServer, request } from 'node:http';
import { json } from 'node:stream/consumers';

const { SIGNING_KEY, API_KEY, HOST = '127.0.0.1', PORT = '3000' } = process.env;
if (!SIGNING_KEY) throw new Error('SIGNING_KEY is missing: start this with `dstack run --key SIGNING_KEY=signing`');
if (!API_KEY) throw new Error('API_KEY is missing or empty: seal it with `dstack env seal`');
const signingKey = Buffer.from(SIGNING_KEY, 'hex');
const socketPath = process.env['DSTACK_SIMULATOR_ENDPOINT'] ?? '/var/run/dstack.sock';

/** @typedef {[status: number, body: unknown]} Reply */

/** @param {string} text */
const sha256 = (text) => createHash('sha256').update(text).digest();

/** @type {(message: string, authorization: string) => Reply} */
function sign(message, authorization) {
  if (!timingSafeEqual(sha256(authorization), sha256(`Bearer ${API_KEY}`))) return [403, { error: 'wrong API key' }];
  return [200, { mac: createHmac('sha256', signingKey).update(message).digest('hex') }];
}

const ASK = 'ask for /attestation?challenge=1234, with random digits in place of 1234';

/**
 * With the SDK this is one call, `answerChallenge`. This example installs no package.
 * @type {(challenge: string) => Promise<Reply>}
 */
async function attest(challenge) {
  if (!/^([0-9a-f]{2}){1,64}$/i.test(challenge))
    return [400, { error: `the challenge must be 1 to 64 bytes, in hex: ${ASK}` }];
  // Never attest a client's bytes unhashed: evidence over a TLS key of theirs would get them the application's keys.
  // Nor attest a statement of your own under this tag: a client could have it attested here.
  const reportData = createHash('sha512').update('app-data:').update(challenge, 'hex').digest('hex');
  const call = request({
    socketPath,
    method: 'POST',
    path: '/Attest',
    headers: { 'content-type': 'application/json' },
  });
  // An agent that knows `challenge` chooses the tag itself, and an older one reads only the hash.
  const [response] = await once(call.end(JSON.stringify({ challenge, report_data: reportData })), 'response');
  const body = await json(response);
  if (response.statusCode !== 200) throw new Error(`the guest agent refused: ${JSON.stringify(body)}`);
  return [200, body];
}

/** @type {(incoming: import('node:http').IncomingMessage, response: import('node:http').ServerResponse) => Promise<Reply>} */
async function route({ url = '/', headers }, response) {
  const { pathname, searchParams } = new URL(url, 'http://localhost');
  if (pathname === '/attestation') {
    // Lets a verifier page on another site read the evidence, which is public, and the errors.
    response.setHeader('access-control-allow-origin', '*');
    response.setHeader('access-control-expose-headers', 'retry-after');
    // The evidence would hold none of these, and the client might believe that it does.
    if ([...searchParams.keys()].some((name) => /^(nonce|(report|user)[_-]?data)$/i.test(name)))
      return [400, { error: `this URL takes no nonce, report_data or user_data: ${ASK}` }];
    return attest(searchParams.getAll('challenge').join());
  }
  if (pathname === '/sign') return sign(searchParams.get('message') ?? '', headers.authorization ?? '');
  return [pathname === '/' ? 200 : 404, { paths: ['/sign?message=', '/attestation?challenge='] }];
}

// Process 1 of a container ignores every signal that it has no handler for.
for (const signal of ['SIGTERM', 'SIGINT']) process.on(signal, () => process.exit(0));

createServer(async (incoming, response) => {
  try {
    const [status, body] = await route(incoming, response);
    response.writeHead(status, { 'content-type': 'application/json' }).end(`${JSON.stringify(body)}\n`);
  } catch (error) {
    process.stderr.write(`${String(error)}\n`);
    response.writeHead(503, { 'retry-after': '1' }).end();
  }
}).listen(Number(PORT), HOST, () => process.stdout.write(`listening on http://${HOST}:${PORT}\n`));
