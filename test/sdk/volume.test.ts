// The SDKs at their default addresses, in namespaces whose /run is a folder of the test.
import { execFile } from 'node:child_process';
import { once } from 'node:events';
import { mkdirSync, rmSync, writeFileSync } from 'node:fs';
import { createServer, type RequestListener, type Server } from 'node:http';
import { join } from 'node:path';
import { setTimeout as delay } from 'node:timers/promises';
import { promisify } from 'node:util';
import { describe, expect, it, onTestFinished, type TestContext } from 'vitest';
import { requireProgram } from '../support/require-program.ts';
import { ENDPOINT_SDKS, newSiteChallenge, startEndpoint } from '../support/sdk/endpoints.ts';
import { newSvid, PAYMENTS, scratchFolder, spiffeIdOf, SvidAgent } from '../support/sdk/svid-agent.ts';
import { callSdk, SDKS } from '../support/sdk/three-sdks.ts';

const KEY = '66'.repeat(32);
const GET_KEY = { socket: '', call: 'getKey', arguments: ['a'] };
/** Longer than the test may take, so a call that waits fails it. */
const FOR_EVER = 3_600_000;
/** Lets an SDK meet the missing socket. On a busy machine it may not, and the test passes too. */
const ABSENT_MS = 300;

function container(context: TestContext, hasVolume = true) {
  requireProgram(context, 'unshare');
  const run = scratchFolder();
  if (hasVolume) mkdirSync(join(run, 'dstack'));
  const script = 'mount --bind "$0" /run && { [ -L /var/run ] || mount --bind "$0" /var/run; } && exec "$@"';
  const wrapper = ['unshare', '-rnm', 'sh', '-c', script, run];
  return { wrapper, ofImage: join(run, 'dstack.sock'), ofVolume: join(run, 'dstack/dstack.sock') };
}

function listenAt(path: string, listener: RequestListener): Server {
  rmSync(path, { force: true });
  const server = createServer(listener).listen(path);
  onTestFinished(() => void server.close().closeAllConnections());
  return server;
}

const giveKey: RequestListener = (_, response) => void response.end(JSON.stringify({ key: KEY, signature_chain: [] }));

describe.each(SDKS)('the SDK for %s', { timeout: 180_000 }, (sdk) => {
  it('waits for an agent that starts later, and for one that restarts', async (context) => {
    const { wrapper, ofImage, ofVolume } = container(context);
    // The first call only tells the test that the SDK runs.
    const first = listenAt(`${ofImage}.first`, giveKey);
    const calls = [{ ...GET_KEY, socket: '/run/dstack.sock.first' }, GET_KEY, GET_KEY];
    const ended = callSdk(context, sdk, calls, wrapper);
    await Promise.race([once(first, 'request'), ended]);
    await delay(ABSENT_MS);
    const agent = listenAt(ofVolume, (request, response) => {
      agent.close();
      // Like the socket that a killed agent leaves, this file refuses connections.
      writeFileSync(ofVolume, '');
      giveKey(request, response.setHeader('connection', 'close'));
    });
    await Promise.race([once(agent, 'request'), ended]);
    await delay(ABSENT_MS);
    listenAt(ofVolume, giveKey);
    expect((await ended).outcomes).toMatchObject(calls.map(() => ({ code: 'OK', text: KEY })));
  });

  it('waits through an agent that breaks one connection after another while it is killed', async (context) => {
    const { wrapper, ofVolume } = container(context);
    let breaks = 0;
    listenAt(ofVolume, (request, response) => (++breaks <= 8 ? request.socket.destroy() : giveKey(request, response)));
    expect((await callSdk(context, sdk, [GET_KEY], wrapper)).outcomes).toMatchObject([{ code: 'OK', text: KEY }]);
  });

  it("lets no stranger's challenge wait long for an agent that is away", async (context) => {
    const call = { socket: '', call: 'answerChallenge', arguments: ['ab'], timeoutMs: FOR_EVER };
    const { outcomes } = await callSdk(context, sdk, [call], container(context).wrapper);
    expect(outcomes).toMatchObject([{ code: 'UNREACHABLE' }]);
  });

  it('gives up after its timeout, with advice for a volume', async (context) => {
    const { wrapper, ofVolume } = container(context);
    writeFileSync(`${ofVolume}.stale`, '');
    const calls = ['', '/run/dstack/dstack.sock.stale'].map((socket) => ({ ...GET_KEY, socket, timeoutMs: 500 }));
    const advice =
      'the guest agent of this volume is not running. Read the log of the service dstack-agent, and check that it mounts the same volume';
    expect((await callSdk(context, sdk, calls, wrapper)).outcomes).toMatchObject([
      { code: 'UNREACHABLE', text: `no socket at /run/dstack/dstack.sock: ${advice}` },
      { code: 'UNREACHABLE', text: `nothing listens at /run/dstack/dstack.sock.stale: ${advice}` },
    ]);
  });

  it('does not wait without a volume', async (context) => {
    const calls = ['', '/run/dstack/dstack.sock'].map((socket) => ({ ...GET_KEY, socket, timeoutMs: FOR_EVER }));
    const { outcomes } = await callSdk(context, sdk, calls, container(context, false).wrapper);
    const text = expect.stringMatching(/^no socket at .*: mount it .*"dstack:\/run\/dstack:ro"/);
    expect(outcomes).toMatchObject(calls.map(() => ({ code: 'UNREACHABLE', text })));
  });
});

it.for(ENDPOINT_SDKS)(
  "the attestation endpoint for %s answers 503 soon while the volume's agent is away",
  { timeout: 180_000 },
  async (sdk, context) => {
    // The test must reach the server's port.
    const wrapper = container(context).wrapper.with(1, '-rm');
    const { ask } = await startEndpoint(context, sdk, '/run/dstack/dstack.sock', { wrapper });
    const queries = [
      '',
      '?challenge=ab',
      `?challenge=${newSiteChallenge()}`,
      `?gpus=true&challenge=${'ab'.repeat(32)}`,
    ];
    // The clients' own timeout is 30 seconds.
    const replies = await Promise.all(queries.map((query) => ask(query, { signal: AbortSignal.timeout(20_000) })));
    expect(replies).toMatchObject(queries.map(() => ({ status: 503, json: { code: 'UNREACHABLE' } })));
  },
);

describe('mutualTls', () => {
  function identity([program = '', ...words]: readonly string[], timeoutMs: number) {
    const code = `import { mutualTls } from '@dstack/sdk';
      console.error('starts');
      console.log(await mutualTls({ timeoutMs: ${timeoutMs} }).then((tls) => tls.spiffe_id, (error) => error.code + ' ' + error.message));`;
    const command = [...words, process.execPath, '--input-type=module', '-e', code];
    return promisify(execFile)(program, command, { cwd: import.meta.dirname });
  }
  const upstream: RequestListener = (_, response) => void response.writeHead(404).end('<!DOCTYPE html>');

  it.for([false, true])("waits for the volume's agent; with upstream's socket too: %s", async (hasBoth, context) => {
    const { wrapper, ofImage, ofVolume } = container(context);
    if (hasBoth) listenAt(ofImage, upstream);
    const ended = identity(wrapper, FOR_EVER);
    await Promise.race([once(ended.child.stderr ?? ended.child, 'data'), ended]);
    await delay(ABSENT_MS);
    listenAt(ofVolume, new SvidAgent().send(newSvid(PAYMENTS)).listener);
    expect((await ended).stdout).toBe(`${spiffeIdOf(PAYMENTS)}\n`);
  });

  it("names the volume's agent if only upstream's answers, and the service if there is no volume", async (context) => {
    const [both, old] = [container(context), container(context, false)];
    for (const { ofImage } of [both, old]) listenAt(ofImage, upstream);
    expect((await identity(both.wrapper, 3_000)).stdout).toMatch(
      /^UNREACHABLE no socket at \/run\/dstack\/dstack.sock: the guest agent of this volume/,
    );
    expect((await identity(old.wrapper, FOR_EVER)).stdout).toMatch(/^REFUSED .*add the service dstack-agent/);
  });

  it("takes the OS image's agent beside a volume that has other files", async (context) => {
    const { wrapper, ofImage } = container(context);
    listenAt(ofImage, new SvidAgent().send(newSvid(PAYMENTS)).listener);
    expect((await identity(wrapper, FOR_EVER)).stdout).toBe(`${spiffeIdOf(PAYMENTS)}\n`);
  });
});
