import { createHash } from 'node:crypto';
import fs, { writeFileSync } from 'node:fs';
import { syncBuiltinESMExports } from 'node:module';
import { join } from 'node:path';
import { describe, expect, it, onTestFinished, vi } from 'vitest';
import { DstackClient, DstackClientV1 } from '../../../sdk/typescript/src/index.js';
import { newChallenge } from '../../../src/attestation/verdict/challenge.js';
import { decodeAttestation } from '../../../src/attestation/wire/decode.js';
import { hex } from '../../../src/lib/encoding/hex.js';
import { SILENT } from '../../../src/lib/log/log.js';
import { startMachine, verify } from '../../support/cli/machines.js';
import { startFakeServer } from '../../support/http-fake.js';
import { agentDirectory, call, startAgent } from '../../support/running-agent.js';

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

async function start(socket: string, core: object = {}) {
  const limited = join(agentDirectory().path, 'limited.sock');
  const warnings: string[] = [];
  const { directory, listeners } = await startAgent(
    { compose: mounting(socket) },
    { default: { core }, sockets: [{ address: `unix:${limited}`, methods: ['challenge'] }] },
    { log: { ...SILENT, warn: (_: object, text: string) => void warnings.push(text) } },
  );
  const address = listeners.external?.address;
  const port = address?.kind === 'tcp' ? address.port : 0;
  const post = async (path: string, body: object, at = directory.dstackSock) =>
    (await call(at, `http://localhost${path}`, body)).json;
  const page = async (query: string) => (await call(null, `http://127.0.0.1:${port}/attestation${query}`)).json;
  return {
    post,
    page,
    forgeryWarnings: () => warnings.filter((text) => text.includes('can forge')),
    tdxQuote: (body: object) => post('/prpc/Tappd.TdxQuote', body, directory.tappdSock),
    /** The distinct report data that a stranger gets for a challenge, by every way in. */
    async answers(challenge: string): Promise<unknown[]> {
      const ofReleasedSdk = { challenge, report_data: tagged('app-data', challenge) };
      const all = [
        attested(await page(`?challenge=${challenge}`)),
        (await post('/GetQuote', { challenge }))['report_data'],
        (await call(directory.dstackSock, `http://localhost/GetQuote?challenge=${challenge}`)).json['report_data'],
      ];
      for (const at of [directory.dstackSock, limited]) {
        for (const Client of [DstackClient, DstackClientV1])
          all.push(attested(await new Client(at).answerChallenge(challenge)));
        for (const path of ['/Attest', '/v0/Attest', '/v1/Attest'])
          all.push(attested(await post(path, ofReleasedSdk, at)));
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
  // The stranger comes first, so the agent has seen no TdxQuote yet.
  for (const answer of [
    (await call(null, `${machine.url}/attestation?challenge=${KEY}`)).json,
    await new DstackClient(dstackSock).answerChallenge(KEY),
  ])
    expect([await statusOf(answer, statement), await statusOf(answer, { challenge: KEY })]).toEqual([1, 0]);
  const own = await call(tappdSock, 'http://localhost/prpc/Tappd.TdxQuote', { report_data: KEY });
  expect(await statusOf(own.json, statement)).toBe(0);
  expect((await verify(machine, machine.url)).status).toBe(0);
});

it('an application that mounts tappd.sock answers nothing under app-data', async () => {
  const { answers, page, tdxQuote, forgeryWarnings } = await start('tappd.sock');
  expect(await answers(KEY)).toEqual([tagged('dstack-challenge', KEY)]);
  expect(attested(await page(''))).toBe(tagged('dstack-challenge', ''));
  expect(await tdxQuote({ report_data: KEY })).toHaveProperty('quote');
  expect(forgeryWarnings()).toEqual([]);
});

describe('an application that mounts only dstack.sock', () => {
  it('answers each verifier under the tag that it knows, and has no Tappd there', async () => {
    const { answers, post } = await start('dstack.sock');
    expect(await answers(KEY)).toEqual([tagged('app-data', KEY)]);
    expect(await answers(MARKED)).toEqual([tagged('dstack-challenge', MARKED)]);
    const own = tagged('dstack-challenge', KEY);
    expect(attested(await post('/Attest', { challenge: KEY, report_data: own }))).toBe(own);
    for (const path of ['/prpc/Tappd.TdxQuote', '/TdxQuote', '/dstack.guestagent.v1.Tappd/TdxQuote'])
      expect(await post(path, {}).catch(() => 'a page of HTML')).not.toHaveProperty('quote');
  });

  it.each([
    { report_data: '00'.repeat(64) },
    { report_data: KEY, prefix: 'app-data', hash_algorithm: 'sha512' },
    { report_data: '00'.repeat(63), prefix: 'app-data:' },
    { report_data: KEY, prefix: 'app-data:key' },
  ])('and reaches Tappd all the same is warned once, and protected after %j', async (statement) => {
    const { answers, tdxQuote, forgeryWarnings } = await start('dstack.sock');
    await tdxQuote(statement);
    await tdxQuote(statement);
    expect(await answers(KEY)).toEqual([tagged('dstack-challenge', KEY)]);
    expect(forgeryWarnings()).toHaveLength(1);
  });

  it('keeps older verifiers after statements that no challenge can equal', async () => {
    const { answers, tdxQuote } = await start('dstack.sock');
    for (const statement of [
      { report_data: '00'.repeat(65) },
      { report_data: '00'.repeat(64), prefix: 'app-data:' },
      { report_data: KEY, prefix: 'app-data-2' },
      { report_data: KEY, hash_algorithm: 'sha256' },
      { report_data: '00'.repeat(64), hash_algorithm: 'raw' },
    ])
      expect(await tdxQuote(statement)).toHaveProperty('quote');
    expect(await answers(KEY)).toEqual([tagged('app-data', KEY)]);

    const withoutTdx = await start('dstack.sock', { simulator: { machine: 'nitro-enclave' } });
    expect(await withoutTdx.tdxQuote({ report_data: KEY })).toHaveProperty('code', 'UNSUPPORTED_PLATFORM');
    expect(attested(await withoutTdx.page(`?challenge=${KEY}`))).toBe(tagged('app-data', KEY));
  });
});

it.each(['dstack-challenge', 'dstack-challenge:key'])('TdxQuote says nothing under the prefix %s', async (prefix) => {
  const { tdxQuote } = await start('tappd.sock');
  expect(await tdxQuote({ report_data: KEY, prefix })).toMatchObject({ code: 'INVALID_ARGUMENT' });
});

it('a verifier marks its challenge, and the rest is random', () => {
  expect(MARKED).toMatch(new RegExp(`^${Buffer.from('dstack/1').toString('hex')}[0-9a-f]{48}$`));
  expect(hex(newChallenge())).not.toBe(MARKED);
});

describe('the SDK', () => {
  /** It answers with the report data that it would attest. */
  async function olderAgent(knowsChallenge: boolean): Promise<DstackClient> {
    const agent = await startFakeServer();
    onTestFinished(agent.close);
    agent.respond = (_, response, body) => {
      const { challenge, report_data: attestation } = JSON.parse(body);
      if (!knowsChallenge || attestation === tagged('app-data', challenge))
        response.end(JSON.stringify({ attestation }));
      else response.writeHead(400).end('{"error":"report_data must be empty","code":"INVALID_ARGUMENT"}');
    };
    return new DstackClient(agent.url);
  }

  it('chooses the tag for an agent that reads only the hash', async () => {
    const client = await olderAgent(false);
    expect(await client.answerChallenge(KEY)).toEqual({ attestation: tagged('app-data', KEY) });
    expect(await client.answerChallenge(MARKED)).toEqual({ attestation: tagged('dstack-challenge', MARKED) });
    const exists = vi.spyOn(fs, 'existsSync').mockImplementation((path) => path === '/var/run/tappd.sock');
    syncBuiltinESMExports();
    onTestFinished(() => (exists.mockRestore(), syncBuiltinESMExports()));
    expect(await client.answerChallenge(KEY)).toEqual({ attestation: tagged('dstack-challenge', KEY) });
  });

  it('answers a new verifier through an agent of 0.4', async () => {
    expect(await (await olderAgent(true)).answerChallenge(MARKED)).toEqual({ attestation: tagged('app-data', MARKED) });
  });
});
