// The statement of a site at the agent's public port. The test decides when each quote ends.
import { randomBytes } from 'node:crypto';
import { type ClientRequest, request } from 'node:http';
import { connect } from 'node:http2';
import { text } from 'node:stream/consumers';
import { createClient } from '@connectrpc/connect';
import { createConnectTransport, createGrpcTransport } from '@connectrpc/connect-node';
import { describe, expect, it, onTestFinished, vi } from 'vitest';
import { Worker } from '../../../gen/dstack/guestagent/v1/worker_pb.ts';
import { decodeAttestation } from '../../../src/attestation/wire/decode.ts';
import { noGpus } from '../../../src/attester/gpu/no-gpus.ts';
import { SitePlaces } from '../../../src/guest-agent/site-places.ts';
import { challengeReportData } from '../../../src/lib/crypto/report-data.ts';
import { rootOf, SITE_MARK, siteReportData } from '../../../src/lib/crypto/site-statement.ts';
import { type EvidenceSourceCode, EvidenceSourceError } from '../../../src/lib/errors/evidence-source-error.ts';
import { createDevelopmentTdx } from '../../../src/simulator/tdx/tdx-platform.ts';
import { SEED } from '../../support/agent-directory.ts';
import { bytes, hex } from '../../support/agent-fixture.ts';
import { PLATFORMS, startMachine } from '../../support/cli/machines.ts';
import { type Answer, call, clock, onSocket, startAgent } from '../../support/running-agent.ts';

const siteChallenge = (length = 40): string => hex(SITE_MARK) + randomBytes(length - SITE_MARK.length).toString('hex');
const attested = (json: Answer['json']): string =>
  hex(decodeAttestation(bytes(String(json['attestation']))).stack.reportData);

/** Checks a response as a verifier does, and returns the number of challenges that shared its quote. */
function checkedSize(challenge: string, json: Answer['json']): number {
  const { keys, index, size, path } = json['site'] as { keys: string[]; index: number; size: number; path: string[] };
  const root = rootOf(bytes(challenge), { index, size, path: path.map(bytes) });
  const statement = root === null ? 'no root' : hex(siteReportData([], root));
  expect([keys, attested(json), json['report_data'], json['challenge']]).toEqual([[], statement, statement, challenge]);
  return size;
}

interface Visit {
  readonly sent: ClientRequest;
  readonly answer: Promise<Answer>;
  readonly size: () => Promise<number>;
}

/** An agent whose device works on each quote until `finish`. */
async function start(core: object = {}) {
  const [appId, hash] = [new Uint8Array(20), new Uint8Array(32)];
  const app = { appId, composeHash: hash, instanceId: appId, keyProvider: null, storageFs: '' };
  const machine = createDevelopmentTdx({ seed: bytes(SEED), clock, app, imageHash: hash, vmConfig: null });
  const device = { isHeld: false, asked: [] as string[], end: null as ((failure?: Error) => void) | null };
  const attest: typeof machine.attest = async (reportData) => {
    if (device.isHeld) {
      device.asked.push(hex(reportData));
      const failure = await new Promise<Error | undefined>((resolve) => (device.end = resolve));
      if (failure !== undefined) throw failure;
    }
    return machine.attest(reportData);
  };
  const simulated = { simulatorForm: false, measuresProvisioning: false, banner: [], collateral: machine.collateral };
  const platform = { ...simulated, evidence: { ...machine, attest }, gpus: noGpus('this is a test') };
  const agent = await startAgent({}, { default: { core }, external: { tls: 'off' } }, { platform });
  const address = agent.listeners.external?.address;
  const port = address?.kind === 'tcp' ? address.port : 0;
  const url = `http://127.0.0.1:${port}`;
  // These make evidence of their own, once.
  await expect.poll(async () => (await onSocket(agent, '/Info')).json['app_cert']).not.toBe('');
  await call(null, `${url}/prpc/Worker.Info?json`);
  device.isHeld = true;
  const [taken, left] = [vi.spyOn(SitePlaces.prototype, 'take'), vi.spyOn(SitePlaces.prototype, 'giveBack')];
  const release = (): void => {
    device.isHeld = false;
    device.end?.();
  };
  onTestFinished(() => (release(), taken.mockRestore(), left.mockRestore()));
  const until = (check: () => void): Promise<void> => vi.waitFor(check, { timeout: 25_000, interval: 5 });
  const get = (path: string, localAddress = '127.0.0.1'): Omit<Visit, 'size'> => {
    const sent = request({ host: '127.0.0.1', port, path, localAddress, agent: false }).end();
    const answer = new Promise<Answer>((resolve, reject) =>
      sent.on('error', reject).on('response', (response) => {
        const { statusCode: status = 0, headers } = response;
        resolve(text(response).then((body) => ({ status, headers, json: JSON.parse(body) as Answer['json'] })));
      }),
    );
    answer.catch(() => undefined);
    return { sent, answer };
  };
  return {
    agent,
    url,
    asked: device.asked,
    release,
    get,
    /** Resolves once the agent has all of these site challenges. */
    async visit(count: number, from?: (at: number) => string): Promise<Visit[]> {
      const all = taken.mock.calls.length + count;
      const visits = Array.from({ length: count }, (_, at): Visit => {
        const challenge = siteChallenge();
        const { sent, answer } = get(`/attestation?challenge=${challenge}`, from?.(at));
        return { sent, answer, size: async () => checkedSize(challenge, (await answer).json) };
      });
      await until(() => expect(taken.mock.calls.length).toBe(all));
      return visits;
    },
    async hangUp(visits: readonly Visit[]): Promise<void> {
      const all = left.mock.calls.length + visits.length;
      for (const { sent } of visits) sent.socket?.resetAndDestroy();
      await until(() => expect(left.mock.calls.length).toBe(all));
    },
    queued: (depth: number): Promise<void> =>
      vi.waitFor(async () => {
        const metrics = await new Promise<string>((resolve) =>
          request({ socketPath: agent.directory.dstackSock, path: '/metrics' }, (r) => resolve(text(r))).end(),
        );
        expect(metrics).toContain(`\ndstack_quote_queue_depth ${depth}\n`);
      }, 25_000),
    async finish(failure?: Error): Promise<void> {
      await until(() => expect(device.end).not.toBeNull());
      const { end } = device;
      device.end = null;
      end?.(failure);
    },
  };
}

const sizes = (visits: readonly Visit[]): Promise<number[]> => Promise.all(visits.map(({ size }) => size()));

describe('a site challenge', () => {
  it.each(PLATFORMS)('gets the statement on %s, with the fields of any other response', async (platform) => {
    const { url } = await startMachine(platform, { tls: 'off' });
    const challenge = siteChallenge(64);
    const { json, headers } = await call(null, `${url}/attestation?challenge=${challenge}`);
    expect(checkedSize(challenge, json)).toBe(1);
    const other = await call(null, `${url}/attestation?challenge=12`);
    expect(Object.keys(json).toSorted()).toEqual([...Object.keys(other.json), 'site'].toSorted());
    expect(json).toMatchObject({ fresh: true, hash_algorithm: 'sha512', app_id: other.json['app_id'] });
    expect(headers).toMatchObject({ 'cache-control': 'no-store', 'content-type': 'application/json' });
  });

  it('gets it from GetEvidence in every protocol', async () => {
    const { url: baseUrl } = await startMachine('tdx', { tls: 'off' });
    const challenge = siteChallenge();
    expect(checkedSize(challenge, (await call(null, `${baseUrl}/prpc/GetEvidence`, { challenge })).json)).toBe(1);
    for (const transport of [
      createConnectTransport({ baseUrl, httpVersion: '1.1' }),
      createGrpcTransport({ baseUrl }),
    ]) {
      const answer = await createClient(Worker, transport).getEvidence({ challenge: bytes(challenge) });
      const json = { site: answer.site, attestation: hex(answer.attestation), report_data: hex(answer.reportData) };
      expect(checkedSize(challenge, { ...json, challenge: hex(answer.challenge) })).toBe(1);
    }
  });

  it('gets the same response over TLS, over HTTP/2 and for HEAD', async () => {
    const { url } = await startMachine('tdx');
    const challenge = siteChallenge();
    const path = `/attestation?challenge=${challenge}`;
    const { json, headers } = await call(null, url + path);
    expect(checkedSize(challenge, json)).toBe(1);
    const session = connect(url, { rejectUnauthorized: false });
    onTestFinished(() => session.destroy());
    expect(checkedSize(challenge, JSON.parse(await text(session.request({ ':path': path }))))).toBe(1);
    const head = await fetch(url.replace('https', 'http') + path, { method: 'HEAD' });
    expect([head.status, head.headers.get('content-length')]).toEqual([200, headers['content-length']]);
  });

  it('is one only with the whole mark and 40 to 64 bytes, and without GPUs', async () => {
    const { url } = await startMachine('tdx', { tls: 'off' }, 1);
    for (const challenge of [siteChallenge(39), siteChallenge(32), siteChallenge().replace(/^(.{30})3a/, '$13b')]) {
      const { json } = await call(null, `${url}/attestation?challenge=${challenge}`);
      expect([attested(json), 'site' in json]).toEqual([hex(challengeReportData(bytes(challenge))), false]);
    }
    for (const query of [siteChallenge(65), `${siteChallenge()}&gpus=true`])
      expect((await call(null, `${url}/attestation?challenge=${query}`)).json['code']).toBe('INVALID_ARGUMENT');
  });

  it('names no key, whatever the request says', async () => {
    const { url } = await startMachine('tdx', { tls: 'off' });
    const [challenge, key] = [siteChallenge(), 'a1'.repeat(32)];
    const body = { challenge, keys: [key], site: { keys: [key] } };
    checkedSize(challenge, (await call(null, `${url}/attestation?challenge=${challenge}&keys=${key}`)).json);
    checkedSize(challenge, (await call(null, `${url}/prpc/GetEvidence`, body)).json);
  });

  it('shows no private measurements', async () => {
    const ask = async (platform: 'tdx' | 'sev-snp'): Promise<Answer['json']> => {
      const { url } = await startMachine(platform, { tls: 'off' }, 0, { public_tcbinfo: false });
      return (await call(null, `${url}/attestation?challenge=${siteChallenge()}`)).json;
    };
    expect(await ask('tdx')).toMatchObject({ attestation: '', event_log: '', vm_config: '', site: { size: 1 } });
    expect(await ask('sev-snp')).toMatchObject({ code: 'UNAUTHORIZED' });
  });
});

describe('a batch', () => {
  it('starts at once for a lone caller, and those who come meanwhile share the next quote', async () => {
    const { visit, finish, asked } = await start({ evidence_queue: { max_callers_per_peer: 1 } });
    const first = await visit(1);
    expect(asked).toHaveLength(1);
    const second = await visit(37);
    await finish();
    expect(await sizes(first)).toEqual([1]);
    const third = await visit(2);
    await finish();
    await finish();
    expect(await sizes([...second, ...third])).toEqual([...Array<number>(37).fill(37), 2, 2]);
    expect(asked).toHaveLength(3);
  });

  it('takes callers until its turn, and leaves every second turn to the application', async () => {
    const { agent, visit, get, finish, queued, asked } = await start();
    const first = await visit(1);
    const own = [];
    for (const data of ['a1', 'a2']) {
      own.push(onSocket(agent, '/GetQuote', { report_data: data }));
      await queued(own.length);
    }
    const early = await visit(1);
    const released = get('/attestation?challenge=12').answer;
    await queued(4);
    await finish();
    await sizes(first);
    const late = await visit(2);
    for (let at = 0; at < 4; at++) await finish();
    expect(await sizes([...early, ...late])).toEqual([3, 3, 3]);
    const [one, two] = await Promise.all(own);
    const order = await Promise.all([first[0]?.answer, one, early[0]?.answer, two, released]);
    expect(asked).toEqual(order.map((answer) => answer?.json['report_data']));
  });

  it('has its turn although other challenges fill their group', async () => {
    const { visit, get, finish, queued } = await start({ evidence_queue: { max_callers: 3 } });
    for (const at of [1, 2, 3]) get(`/attestation?challenge=0${at}`);
    await queued(2);
    expect((await get('/attestation?challenge=04').answer).status).toBe(429);
    const visits = await visit(1);
    for (let at = 0; at < 3; at++) await finish();
    expect(await sizes(visits)).toEqual([1]);
  });

  it('leaves out callers who hang up, and costs no quote once all have', async () => {
    const { visit, hangUp, finish, queued, asked } = await start();
    const first = await visit(1);
    await hangUp(await visit(3));
    await queued(0);
    const second = await visit(5);
    await hangUp([...first, ...second.splice(0, 2)]);
    await finish();
    await queued(0);
    // Its quote has begun, so the tree stays as it is.
    await hangUp(second.splice(0, 1));
    await finish();
    expect([await sizes(second), asked.length]).toEqual([[3, 3], 2]);
  });

  it.each<[EvidenceSourceCode, number, string]>([
    ['DEVICE_FAILED', 500, 'INTERNAL_ERROR'],
    ['DEVICE_BUSY', 429, 'RESOURCE_EXHAUSTED'],
    ['DEVICE_TIMEOUT', 504, 'DEADLINE_EXCEEDED'],
  ])('fails together after %s, and the next one goes on', async (failure, status, code) => {
    const { visit, finish, queued } = await start();
    await visit(1);
    const failing = await visit(20);
    await finish();
    await queued(0);
    const next = await visit(2);
    await finish(new EvidenceSourceError(failure, 'as the test wants'));
    for (const { answer } of failing) expect(await answer).toMatchObject({ status, json: { code } });
    await finish();
    expect(await sizes(next)).toEqual([2, 2]);
  });
});

it('a proxy brings 1,008 visitors, and a full crowd keeps no other call out', { timeout: 120_000 }, async () => {
  const { url, visit, get, queued, release } = await start();
  const proxied = await visit(1_008);
  const refused = { status: 429, headers: { 'retry-after': '1' }, json: { code: 'RESOURCE_EXHAUSTED' } };
  expect(await (await visit(1))[0]?.answer).toMatchObject(refused);
  const direct = await visit(992, (at) => `127.0.1.${1 + (at % 124)}`);
  expect(await (await visit(1, () => '127.0.2.1'))[0]?.answer).toMatchObject(refused);
  expect((await fetch(`${url}/health`)).status).toBe(200);
  expect((await get('/prpc/Worker.Info?json').answer).status).toBe(200);
  const released = get('/attestation?challenge=12').answer;
  await queued(2);
  release();
  expect((await released).status).toBe(200);
  expect(new Set(await sizes([...proxied, ...direct]))).toEqual(new Set([1, 1_999]));
  expect(await sizes(await visit(1))).toEqual([1]);
});
