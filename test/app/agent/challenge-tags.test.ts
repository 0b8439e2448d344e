import { createHash } from 'node:crypto';
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { expect, it, onTestFinished } from 'vitest';
import { DstackClient, DstackClientV1 } from '../../../sdk/typescript/src/index.ts';
import { newChallenge } from '../../../src/attestation/verdict/challenge.ts';
import { decodeAttestation } from '../../../src/attestation/wire/decode.ts';
import { hex } from '../../../src/lib/encoding/hex.ts';
import { startMachine, verify } from '../../support/cli/machines.ts';
import { startFakeServer } from '../../support/http-fake.ts';
import { agentDirectory, call, startAgent } from '../../support/running-agent.ts';

const KEY = `02${'5a'.repeat(32)}`;
const MARKED = hex(newChallenge());
const tagged = (tag: string, content: string): string =>
  createHash('sha512').update(`${tag}:`).update(content, 'hex').digest('hex');
const attested = ({ attestation }: { attestation?: unknown }): string =>
  hex(decodeAttestation(Buffer.from(String(attestation), 'hex')).stack.reportData);
const mounting = (name: string): Record<string, string> => ({
  runner: 'docker-compose',
  docker_compose_file: `services:\n  app:\n    volumes:\n      - /var/run/${name}:/var/run/${name}\n`,
});

async function start(socket: string) {
  const limited = join(agentDirectory().path, 'limited.sock');
  const { directory, listeners } = await startAgent(
    { compose: mounting(socket) },
    { sockets: [{ address: `unix:${limited}`, methods: ['challenge'] }] },
  );
  const address = listeners.external?.address;
  const port = address?.kind === 'tcp' ? address.port : 0;
  const post = async (path: string, body: object, at = directory.dstackSock) =>
    (await call(at, `http://localhost${path}`, body)).json;
  const page = async (query: string) => (await call(null, `http://127.0.0.1:${port}/attestation${query}`)).json;
  return {
    post,
    page,
    tdxQuote: (body: object) => post('/prpc/Tappd.TdxQuote', body, directory.tappdSock),
    /** The distinct report data that a stranger gets for a challenge, by every way in. */
    async answers(challenge: string): Promise<unknown[]> {
      const withOtherHash = { challenge, report_data: tagged('app-data', challenge) };
      const all = [
        attested(await page(`?challenge=${challenge}`)),
        (await post('/GetQuote', { challenge }))['report_data'],
        (await call(directory.dstackSock, `http://localhost/GetQuote?challenge=${challenge}`)).json['report_data'],
      ];
      for (const at of [directory.dstackSock, limited]) {
        for (const Client of [DstackClient, DstackClientV1])
          all.push(attested(await new Client(at).answerChallenge(challenge)));
        for (const path of ['/Attest', '/v0/Attest', '/v1/Attest'])
          all.push(attested(await post(path, withOtherHash, at)));
      }
      return [...new Set(all)];
    },
  };
}

it("only the application's own quote passes for its TdxQuote statement", async () => {
  const machine = await startMachine('tdx', {}, 0, mounting('tappd.sock'));
  const { path, dstackSock, tappdSock } = machine.agent.directory;
  const statusOf = async (answer: unknown, options: object): Promise<number> => {
    writeFileSync(join(path, 'answer.json'), JSON.stringify(answer));
    return (await verify(machine, join(path, 'answer.json'), options)).status;
  };
  const statement = { reportData: tagged('app-data', KEY) };
  for (const answer of [
    (await call(null, `${machine.url}/attestation?challenge=${KEY}`)).json,
    await new DstackClient(dstackSock).answerChallenge(KEY),
  ])
    expect([await statusOf(answer, statement), await statusOf(answer, { challenge: KEY })]).toEqual([1, 0]);
  const own = await call(tappdSock, 'http://localhost/prpc/Tappd.TdxQuote', { report_data: KEY });
  expect(await statusOf(own.json, statement)).toBe(0);
  expect((await verify(machine, machine.url)).status).toBe(0);
});

it('every challenge is answered under dstack-challenge, and dstack.sock has no Tappd', async () => {
  const { answers, page, post } = await start('dstack.sock');
  for (const challenge of [KEY, MARKED])
    expect(await answers(challenge)).toEqual([tagged('dstack-challenge', challenge)]);
  expect(attested(await page(''))).toBe(tagged('dstack-challenge', ''));
  for (const path of ['/prpc/Tappd.TdxQuote', '/TdxQuote', '/dstack.guestagent.v1.Tappd/TdxQuote'])
    expect(await post(path, {}).catch(() => 'a page of HTML')).not.toHaveProperty('quote');
});

it.each(['dstack-challenge', 'dstack-challenge:key'])('TdxQuote says nothing under the prefix %s', async (prefix) => {
  const { tdxQuote } = await start('tappd.sock');
  expect(await tdxQuote({ report_data: KEY, prefix })).toMatchObject({ code: 'INVALID_ARGUMENT' });
});

it('a verifier marks its challenge, and the rest is random', () => {
  expect(MARKED).toMatch(new RegExp(`^${Buffer.from('dstack/1').toString('hex')}[0-9a-f]{48}$`));
  expect(hex(newChallenge())).not.toBe(MARKED);
});

it("the SDK hashes under dstack-challenge for upstream's agent, which reads only the hash", async () => {
  const agent = await startFakeServer();
  onTestFinished(agent.close);
  agent.respond = (_, response, body) => response.end(JSON.stringify({ attestation: JSON.parse(body).report_data }));
  expect(await new DstackClient(agent.url).answerChallenge(KEY)).toEqual({
    attestation: tagged('dstack-challenge', KEY),
  });
});
