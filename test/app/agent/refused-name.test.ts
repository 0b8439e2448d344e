// Upstream's agent ignores a field `name`, so a program that sends one must fail in development.
import { expect, it } from 'vitest';
import { Agent, request } from 'undici';
import { cleanups } from '../../support/cleanups.js';
import { startAgent } from '../../support/running-agent.js';

const PATH = '0a0161';
/** Fields 999 and 1000, each with the text "a". */
const [UNKNOWN, NAME] = ['ba3e0161', 'c23e0161'];
const [JSON_TYPE, PROTO] = ['application/json', 'application/proto'];

it.each([
  ['dstackSock', '/GetKey', '/dstack.guestagent.v1.GuestAgent/GetKey'],
  ['dstackSock', '/v0/GetKey', '/dstack.guestagent.v1.GuestAgent/GetKey'],
  ['tappdSock', '/prpc/DeriveK256Key', '/dstack.guestagent.v1.Tappd/DeriveK256Key'],
] as const)('refuses `name` in every encoding, on %s at %s', async (socket, prpc, connect) => {
  const { directory } = await startAgent();
  const dispatcher = new Agent({ connect: { socketPath: directory[socket] } });
  cleanups.push(() => dispatcher.close());
  const send = async (path: string, type?: string, text = ''): Promise<string> => {
    const body = type === JSON_TYPE ? text : Buffer.from(text, 'hex');
    const post = type === undefined ? {} : { method: 'POST' as const, headers: { 'content-type': type }, body };
    const answer = await request(`http://localhost${path}`, { dispatcher, ...post });
    const said = await answer.body.text();
    return answer.statusCode === 200 ? 'a key' : said;
  };
  const refused = expect.stringContaining('has no field `name`: write `path`');
  for (const path of [prpc, connect]) {
    const binary = path === prpc ? 'application/octet-stream' : PROTO;
    for (const json of ['{"name":"a"}', '{"path":"a","name":"a"}', '{"path":"a","Name":"b"}'])
      expect(await send(path, JSON_TYPE, json)).toEqual(refused);
    for (const fields of [NAME, PATH + NAME, PATH + UNKNOWN + NAME])
      expect(await send(path, binary, fields)).toEqual(refused);
    expect(await send(`${path}?name=b`, JSON_TYPE, '{"path":"a"}')).toEqual(refused);
    expect(await send(path, binary, PATH + UNKNOWN)).toBe('a key');
    expect(await send(path, JSON_TYPE, '{"path":"a","names":1}')).toBe('a key');
  }
  for (const query of ['name=a', 'path=a&name=a']) expect(await send(`${prpc}?${query}`)).toEqual(refused);
});
