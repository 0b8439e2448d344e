// A dropped argument would give all of its values one key.
import { expect, it } from 'vitest';
import { Agent, request } from 'undici';
import { cleanups } from '../../support/cleanups.ts';
import { startAgent } from '../../support/running-agent.ts';

const PATH = '0a0161';
/** Field 999 with the text "a", with the number 0, and with an empty text. */
const [TEXT, ZERO, EMPTY] = ['ba3e0161', 'b83e00', 'ba3e00'];
const [JSON_TYPE, PROTO] = ['application/json', 'application/proto'];
const REFUSED = expect.stringMatching(/unknown field|is not read/);

async function senderTo(socket: 'dstackSock' | 'tappdSock') {
  const { directory } = await startAgent();
  const dispatcher = new Agent({ connect: { socketPath: directory[socket] } });
  cleanups.push(() => dispatcher.close());
  return async (path: string, type?: string, text = ''): Promise<string> => {
    const body = type === JSON_TYPE ? text : Buffer.from(text, 'hex');
    const post = type === undefined ? {} : { method: 'POST' as const, headers: { 'content-type': type }, body };
    const answer = await request(`http://localhost${path}`, { dispatcher, ...post });
    const said = await answer.body.text();
    return answer.statusCode === 200 ? 'served' : said;
  };
}

it.each([
  ['dstackSock', '/GetKey', '/dstack.guestagent.v1.GuestAgent/GetKey'],
  ['dstackSock', '/v0/GetKey', '/dstack.guestagent.v1.GuestAgent/GetKey'],
  ['tappdSock', '/prpc/DeriveK256Key', '/dstack.guestagent.v1.Tappd/DeriveK256Key'],
  ['tappdSock', '/prpc/DeriveKey', '/dstack.guestagent.v1.Tappd/DeriveKey'],
] as const)('refuses an unknown field with a value in every encoding, on %s at %s', async (socket, prpc, connect) => {
  const send = await senderTo(socket);
  for (const path of [prpc, connect]) {
    const binary = path === prpc ? 'application/octet-stream' : PROTO;
    for (const field of ['"name":"a"', '"user":"bob"', '"user":0', '"epoch":0', '"x":true', '"x":[""]', '"Path":"b"'])
      expect(await send(path, JSON_TYPE, `{"path":"a",${field}}`), field).toEqual(REFUSED);
    for (const value of ['null', '""', '[ ]', '{}', 'false'])
      expect(await send(path, JSON_TYPE, `{"path":"a","later":${value}}`), value).toBe('served');
    for (const fields of [TEXT, PATH + TEXT, PATH + ZERO, PATH + EMPTY + TEXT])
      expect(await send(path, binary, fields), fields).toEqual(REFUSED);
    expect(await send(path, binary, PATH + EMPTY)).toBe('served');
    expect(await send(`${path}?user=b`, JSON_TYPE, '{"path":"a"}')).toEqual(REFUSED);
    expect(await send(`${path}?user=&path=a`, JSON_TYPE, '{"path":"a"}')).toBe('served');
  }
  for (const query of ['name=a', 'path=a&user=b', 'path=AT&T']) expect(await send(`${prpc}?${query}`)).toEqual(REFUSED);
  expect(await send(`${prpc}?path=a&user=&json`)).toBe('served');
  for (const query of ['', '?path=', '?json']) expect(await send(prpc + query)).toContain('path is missing or empty');
  expect(await send(prpc, JSON_TYPE, '{"path":null}')).toContain('path is missing or empty');
  expect(await send(prpc, JSON_TYPE, '{"path":""}'), "the default of upstream's SDKs").toBe('served');
});

it('has that rule in each call for a key, a certificate or a signature', async () => {
  const send = await senderTo('dstackSock');
  const calls = {
    GetTlsKey: {},
    Sign: { algorithm: 'ed25519', data: '00' },
    OpenSealedEnv: { sealed_env: '00' },
    GetToken: { audience: 'a' },
    GetSvid: {},
    'v1/IssueCert': {},
    'v1/GetKey': { domain: 'a', algorithm: 'ed25519' },
  };
  for (const [name, message] of Object.entries(calls))
    expect(await send(`/${name}`, JSON_TYPE, JSON.stringify({ ...message, expires_at: 1 })), name).toEqual(REFUSED);
});
