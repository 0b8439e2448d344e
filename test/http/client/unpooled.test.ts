import { checkServerIdentity } from 'node:tls';
import { expect, it, onTestFinished } from 'vitest';
import { connectVerified, lastRequestOver, ServerNotTrusted } from '../../../src/http/client/unpooled.ts';
import { listenTls } from '../../../src/http/listen/tls.ts';
import { serverIdentity, temporaryCa } from '../../support/http/certificates.ts';
import { baseUrlOf, handlerOf } from '../../support/http/fixture.ts';
import { startFakeServer } from '../../support/http-fake.ts';
import { pem } from '../../support/mini-ca.ts';

const request = { body: null, headers: {}, maxBytes: 1024, signal: new AbortController().signal };
const authority = { ca: serverIdentity.cert, checkServerIdentity: () => undefined };

it.each([
  ['DEPTH_ZERO_SELF_SIGNED_CERT', { ca: pem(temporaryCa) }],
  ['ERR_TLS_CERT_ALTNAME_INVALID', { checkServerIdentity }],
])('nothing is sent to a server whose certificate fails with %s', async (reason, change) => {
  let calls = 0;
  const handler = handlerOf({}, () => Buffer.of(++calls));
  const listener = await listenTls(
    { host: '127.0.0.1', port: 0 },
    { ...serverIdentity, askForCertificate: false },
    { handler },
  );
  onTestFinished(() => listener.stop(0));
  const url = new URL('/prpc/GetKey?name=a', baseUrlOf(listener, 'https'));
  await expect(connectVerified(url, request.signal, { ...authority, ...change })).rejects.toMatchObject({
    constructor: ServerNotTrusted,
    message: reason,
  });
  const socket = await connectVerified(url, request.signal, authority);
  expect([(await lastRequestOver(socket, url, request)).status, calls]).toEqual([200, 1]);
});

it.each([
  ['http', 'must begin with https://'],
  ['ftp', 'must begin with http:// or https://'],
])('a verified request is not sent over %s', async (scheme, text) => {
  const server = await startFakeServer();
  onTestFinished(server.close);
  await expect(connectVerified(new URL(server.url.replace('http', scheme)), request.signal, authority)).rejects.toThrow(
    text,
  );
  expect(server.asked).toEqual([]);
});
