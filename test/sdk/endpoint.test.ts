import { randomBytes } from 'node:crypto';
import { join } from 'node:path';
import { describe, expect, it, onTestFinished } from 'vitest';
import { createGuestAgentApp } from '../../src/app/agent/guest-agent.ts';
import { judgeEvidence } from '../../src/attestation/index.ts';
import { decodeAttestation } from '../../src/attestation/wire/decode.ts';
import { hex } from '../../src/lib/encoding/hex.ts';
import { bytes } from '../support/agent-fixture.ts';
import { cleanups } from '../support/cleanups.ts';
import { libraryOptions, startMachine, verify } from '../support/cli/machines.ts';
import { startFakeServer } from '../support/http-fake.ts';
import { RunningApplication } from '../support/kms/running-application.ts';
import { agentDirectory, startAgent } from '../support/running-agent.ts';
import {
  ENDPOINT_SDKS,
  type EndpointReply,
  newSiteChallenge,
  startEndpoint,
  startHeldAgent,
  statementIn,
} from '../support/sdk/endpoints.ts';
import { until } from '../support/sdk/tls-protocols.ts';
import { oneCheck } from '../support/verifier/one-check.ts';

const HEADERS = {
  'access-control-allow-origin': '*',
  'access-control-expose-headers': 'Retry-After',
  'cache-control': 'no-store',
};
const BUSY = { status: 503, headers: { ...HEADERS, 'retry-after': '1' } };

const reportDataOf = ({ json }: EndpointReply): string =>
  hex(decodeAttestation(bytes(json.attestation ?? '')).stack.reportData);
const times = <T>(length: number, make: (index: number) => T): T[] => Array.from({ length }, (_, at) => make(at));

async function limitedSocket(group: string): Promise<string> {
  const directory = agentDirectory();
  const path = join(directory.path, 'further', 'agent.sock');
  const app = createGuestAgentApp(
    directory.config({ sockets: [{ address: `unix:${path}`, mode: '0660', methods: [group] }] }),
  );
  cleanups.push(() => app.stop(1000));
  await app.start();
  return path;
}

describe.each(ENDPOINT_SDKS)('the attestation endpoint for %s', { timeout: 180_000 }, (sdk) => {
  it.for(['v0', 'v1'] as const)(
    'works on SEV-SNP with keys of a KMS and the client %s',
    async (generation, context) => {
      const running = await RunningApplication.start('sev-snp');
      const { ask } = await startEndpoint(context, sdk, running.files.dstackSock, { generation });
      const challenge = newSiteChallenge();
      const reply = await ask(`?challenge=${challenge}`);
      expect(reportDataOf(reply)).toBe(statementIn(reply, challenge));
      for (const query of ['', '?challenge=01']) expect((await ask(query)).status).toBe(200);
    },
  );

  it.for(['v0', 'v1'] as const)('answers each kind of challenge with the client %s', async (generation, context) => {
    const machine = await startMachine('tdx');
    const { ask } = await startEndpoint(context, sdk, machine.agent.directory.dstackSock, { generation });
    const site = newSiteChallenge();
    const stated = await ask(`?challenge=${site}&utm_source=a`);
    expect(stated).toMatchObject({ status: 200, headers: { ...HEADERS, 'content-type': 'application/json' } });
    expect(stated.json.site).toEqual({ keys: [], size: 1, index: 0, path: [] });
    expect(reportDataOf(stated)).toBe(statementIn(stated, site));
    // The second has the mark, and one random byte too few.
    for (const challenge of [hex(randomBytes(32)), site.slice(0, -2)]) {
      const { json, text } = await ask(`?challenge=0x${challenge}`);
      expect(Object.keys(json)).toEqual(['attestation']);
      const verdict = await judgeEvidence(
        Buffer.from(text),
        oneCheck({ ...libraryOptions(machine), expected: { challenge } }),
      );
      expect(verdict.refusal?.code).toBeUndefined();
    }
  });

  it('refuses a bad query or method without asking the agent', async (context) => {
    const agent = await startHeldAgent();
    const { ask } = await startEndpoint(context, sdk, agent.socket);
    const demands = ['nonce', 'report_data', 'userData', 'user-data', '%6eonce', 'challenge', 'Challenge'];
    const queries = [
      ...['', '=', '=xy', '=abc', '=%ff', '=%', '=ab+', `=${'00'.repeat(65)}`, '[]=ab'].map((end) => `challenge${end}`),
      ...demands.flatMap((name) => [`${name}=ab&challenge=cd`, `challenge=cd&${name}=ab`]),
      ...'nonce=ab CHALLENGE=ab gpus=true gpus=1&challenge=ab gpus=true&challenge=ab'.split(' '),
      `gpus=true&challenge=${newSiteChallenge()}`,
    ];
    for (const query of queries)
      expect(await ask(`?${query}`), query).toMatchObject({
        status: 400,
        headers: HEADERS,
        json: { code: 'INVALID_CHALLENGE' },
      });
    expect((await ask('?nonce=ab')).text).toContain('?challenge=');
    const allowed = { ...HEADERS, allow: 'GET, HEAD, OPTIONS' };
    expect(await ask('', { method: 'POST' })).toMatchObject({ status: 405, headers: allowed });
    expect(await ask('', { method: 'OPTIONS' })).toMatchObject({ status: 204, headers: allowed, text: '' });
    expect(await ask('?challenge', { method: 'HEAD' })).toMatchObject({ status: 400, text: '' });
    expect(agent.calls).toEqual([]);
  });

  it('answers a crowd of one address with one quote at a time', async (context) => {
    const agent = await startHeldAgent();
    const { ask, heard } = await startEndpoint(context, sdk, agent.socket);
    const visit = async (): Promise<number> => {
      const challenge = newSiteChallenge();
      const reply = await ask(`?challenge=${challenge}`);
      expect(reply.json.attestation).toBe(statementIn(reply, challenge));
      return reply.json.site?.size ?? 0;
    };
    const first = visit();
    await until(() => agent.calls.length === 1);
    const crowd = times(1000, visit);
    await heard('asked', 1001);
    const digits = expect.stringMatching(/^\w{128}$/);
    expect(agent.calls).toEqual([{ report_data: digits, site_statement: digits }]);
    agent.release('always');
    expect([await first, ...new Set(await Promise.all(crowd))]).toEqual([1, 1000]);
    expect(agent.calls).toHaveLength(2);
  });

  it('keeps half of its places for other addresses, and frees those of callers who hang up', async (context) => {
    const agent = await startHeldAgent();
    const { ask, heard } = await startEndpoint(context, sdk, agent.socket);
    const visit = (options = {}): Promise<EndpointReply> => ask(`?challenge=${newSiteChallenge()}`, options);
    const first = visit();
    await until(() => agent.calls.length === 1);
    const leaving = times(2047, () => new AbortController());
    for (const { signal } of leaving) visit({ signal }).catch(() => undefined);
    await heard('asked', 2048);
    expect(await visit()).toMatchObject({ ...BUSY, json: { code: 'RESOURCE_EXHAUSTED' } });
    const others = times(8, () => visit({ localAddress: '127.0.0.2' }));
    await heard('asked', 2057);
    expect(await visit({ localAddress: '127.0.0.2' })).toMatchObject(BUSY);
    for (const caller of leaving) caller.abort();
    await heard('left', 2047);
    const later = visit();
    await heard('asked', 2059);
    agent.release('always');
    const sizes = (await Promise.all([first, later, ...others])).map(({ json }) => json.site?.size);
    expect(sizes).toEqual([1, ...times(9, () => 9)]);
  });

  it('lets four other challenges wait, beside which the statement and recent evidence pass', async (context) => {
    const agent = await startHeldAgent();
    const { ask, heard, stderr } = await startEndpoint(context, sdk, agent.socket);
    const released = times(4, () => ask('?challenge=ab'));
    await until(() => agent.calls.length === 4);
    expect(await ask('?challenge=ab')).toMatchObject(BUSY);
    expect(await ask(`?gpus=true&challenge=${'ab'.repeat(32)}`)).toMatchObject(BUSY);
    const [site, recent] = [ask(`?challenge=${newSiteChallenge()}`), times(20, () => ask(''))];
    await heard('asked', 27);
    agent.release('always');
    const replies = await Promise.all([...released, site, ...recent, ask('?')]);
    expect(replies.map(({ status }) => status)).toEqual(times(26, () => 200));
    expect([agent.calls.length, stderr()]).toEqual([6, '']);
  });

  it('gives recent evidence without a challenge, and does not tell what it was made over', async (context) => {
    const machine = await startMachine('tdx');
    const { ask } = await startEndpoint(context, sdk, machine.agent.directory.dstackSock);
    const { json, text } = await ask('');
    expect(json).toEqual({ attestation: expect.any(String), fresh: false, age_seconds: expect.any(Number) });
    expect((await ask('?gpus=false')).json.attestation).toBe(json.attestation);
    expect((await judgeEvidence(Buffer.from(text), oneCheck(libraryOptions(machine)))).refusal?.code).toBeUndefined();
    const head = await ask('', { method: 'HEAD' });
    expect([head.status, head.text, Number(head.headers['content-length']) > 1000]).toEqual([200, '', true]);
  });

  it('proves GPUs, or says that it has none', async (context) => {
    const machine = await startMachine('tdx', {}, 2);
    const { port } = await startEndpoint(context, sdk, machine.agent.directory.dstackSock);
    const { status, lines } = await verify(machine, `http://127.0.0.1:${port}`, { gpus: '2' });
    expect(status, lines.join('\n')).toBe(0);
    const upstream = await startHeldAgent();
    upstream.release('always');
    for (const socket of [
      (await startAgent()).directory.dstackSock,
      await limitedSocket('challenge'),
      upstream.socket,
    ]) {
      const reply = await (await startEndpoint(context, sdk, socket)).ask(`?gpus=true&challenge=${'ab'.repeat(32)}`);
      expect(reply, reply.text).toMatchObject({ status: 501, headers: HEADERS, json: { code: 'NO_GPU_EVIDENCE' } });
    }
  });

  it.for(['challenge', 'insecure-evidence'])(
    'answers in the released form on a socket of the group %s',
    async (group, context) => {
      const socket = await limitedSocket(group);
      const plain = await startEndpoint(context, sdk, socket);
      const withKeys = await startEndpoint(context, sdk, socket, { certificates: [`${socket}.crt`] });
      for (let i = 0; i < 2; i++) {
        expect(Object.keys((await plain.ask(`?challenge=${newSiteChallenge()}`)).json)).toEqual(['attestation']);
        const refusal = await withKeys.ask(`?challenge=${newSiteChallenge()}`);
        expect(refusal).toMatchObject({ ...BUSY, json: { code: 'KEYS_NOT_ATTESTED' } });
      }
      expect([(await plain.ask('')).status, plain.stderr()]).toEqual([200, '']);
      await until(() => withKeys.stderr().includes('lacks GetKey'));
      expect(withKeys.stderr().match(/lacks GetKey/g)).toHaveLength(1);
    },
  );

  it('asks a socket that has refused the statement only for challenges', async (context) => {
    const socket = agentDirectory().dstackSock;
    const agent = await startFakeServer(socket);
    onTestFinished(agent.close);
    agent.respond = (_, response, body) => {
      const { challenge, report_data: attestation } = JSON.parse(body);
      const answer = challenge ? { attestation } : { error: 'no', code: 'INVALID_ARGUMENT' };
      response.writeHead(challenge ? 200 : 400).end(JSON.stringify(answer));
    };
    const { ask } = await startEndpoint(context, sdk, socket);
    for (let i = 0; i < 3; i++) expect((await ask(`?challenge=${newSiteChallenge()}`)).status).toBe(200);
    expect(agent.asked).toHaveLength(4);
  });

  it('tells only the application why the agent gives nothing, and recovers', async (context) => {
    const socket = agentDirectory().dstackSock;
    const { ask, stderr } = await startEndpoint(context, sdk, socket);
    const queries = ['', '?challenge=ab', `?challenge=${newSiteChallenge()}`];
    const expectAll = async (expected: object): Promise<void> => {
      for (const query of queries) {
        const reply = await ask(query);
        expect(reply).toMatchObject(expected);
        expect(reply.text).not.toContain('.sock');
      }
    };
    await expectAll({ ...BUSY, json: { code: 'UNREACHABLE' } });
    const agent = await startFakeServer(socket);
    onTestFinished(agent.close);
    agent.respond = (_, response) => void response.end(JSON.stringify({ attestation: '00'.repeat(64) }));
    await expectAll({ ...BUSY, json: { code: 'INVALID_ANSWER' } });
    agent.respond = (_, response, body) => void response.end(body.replace('report_data', 'attestation'));
    await expectAll({ status: 200 });
    await until(() => stderr().includes('INVALID_ANSWER'));
    expect(stderr().match(/UNREACHABLE|INVALID_ANSWER/g)).toEqual(['UNREACHABLE', 'INVALID_ANSWER']);
    expect(stderr()).toContain(socket);
  });
});
