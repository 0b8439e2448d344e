import { type ChildProcess, spawn } from 'node:child_process';
import { once } from 'node:events';
import { existsSync } from 'node:fs';
import { connect as connectHttp2 } from 'node:http2';
import { connect } from 'node:net';
import { join } from 'node:path';
import { fileURLToPath } from 'node:url';
import { Agent, request } from 'undici';
import { expect, onTestFinished, test } from 'vitest';
import { type AgentDirectory, createAgentDirectory } from '../support/agent-directory.ts';
import { scratch } from '../support/native/addon.ts';
import { buildLibrary } from '../support/native/with-shim.ts';

// The real process of the agent, configured to listen on vsock. Only the library that imitates vsock is not production
// code.

const shim = buildLibrary('vsock-shim');
const ANY_CID = 0xffff_ffff;

interface RunningAgent {
  readonly process: ChildProcess;
  readonly directory: AgentDirectory;
  /** The log so far. */
  readonly log: () => string;
  /** The unix socket that replaces a vsock port. */
  socket(port: number): string;
}

async function spawnAgent(change: Record<string, unknown>, peerCid = 3): Promise<RunningAgent> {
  const folder = await scratch();
  const directory = createAgentDirectory();
  onTestFinished(() => directory.remove());
  const dstack = fileURLToPath(new URL('../../dist/commands/dstack.js', import.meta.url));
  const env = { ...process.env, SHIM_LISTEN: folder, SHIM_PEER_CID: `${peerCid}`, LD_PRELOAD: shim() };
  const child = spawn(process.execPath, [dstack, 'agent', '--config', directory.configFile(change)], {
    env,
    stdio: ['ignore', 'inherit', 'pipe'],
  });
  onTestFinished(() => void child.kill('SIGKILL'));
  let log = '';
  child.stderr.setEncoding('utf8').on('data', (text: string) => (log += text));
  return { process: child, directory, log: () => log, socket: (port) => join(folder, `${ANY_CID}:${port}`) };
}

async function startAgent(change: Record<string, unknown>, peerCid?: number): Promise<RunningAgent> {
  const agent = await spawnAgent(change, peerCid);
  await expect.poll(agent.log, { timeout: 15_000 }).toContain('"serving"');
  return agent;
}

async function ask(
  socketPath: string,
  path: string,
  body: unknown = null,
): Promise<{ readonly status: number; readonly text: string }> {
  const dispatcher = new Agent({ connect: { socketPath } });
  onTestFinished(() => dispatcher.destroy());
  const asked =
    body === null
      ? {}
      : { method: 'POST' as const, body: JSON.stringify(body), headers: { 'content-type': 'application/json' } };
  const answer = await request(`http://localhost${path}`, { dispatcher, ...asked });
  return { status: answer.statusCode, text: await answer.body.text() };
}

async function askHttp2(path: string, target: string): Promise<{ readonly status: unknown; readonly text: string }> {
  const session = connectHttp2('http://localhost', { createConnection: () => connect(path) });
  onTestFinished(() => session.destroy());
  const stream = session.request({ ':method': 'POST', ':path': target, 'content-type': 'application/json' });
  stream.end('{}');
  const [headers] = (await once(stream, 'response')) as [Readonly<Record<string, unknown>>];
  let text = '';
  for await (const chunk of stream.setEncoding('utf8')) text += String(chunk);
  return { status: headers[':status'], text };
}

test('the public listener answers HTTP/1.1 and HTTP/2 over vsock, and knows the other machine', async () => {
  const agent = await startAgent({ external: { address: 'vsock:0xffffffff', port: 8090 } });
  const path = agent.socket(8090);
  const first = await ask(path, '/prpc/Version');
  expect(first.status).toBe(200);
  const second = await askHttp2(path, '/dstack.guestagent.v1.Worker/Version');
  expect(second.status).toBe(200);
  expect(JSON.parse(second.text)).toEqual(JSON.parse(first.text));
  expect(agent.log()).toContain('vsock:3:5000');
  expect(agent.log()).toContain('vsock:3:5001');
});

test('the host asks over vsock, as the VMM does', async () => {
  const agent = await startAgent({ 'guest-api': { address: 'vsock:0xffffffff', port: 8000 } });
  const system = await ask(agent.socket(8000), '/api/SysInfo?json', {});
  expect(JSON.parse(system.text)).toMatchObject({ num_cpus: expect.any(Number), disks: [{ mount_point: '/' }] });
});

test('the host shuts the machine down over vsock, and nobody else does', async () => {
  const answers = [2, 3].map(async (cid) => {
    const agent = await startAgent({ 'guest-api': { address: 'vsock:0xffffffff', port: 8000 } }, cid);
    return JSON.parse((await ask(agent.socket(8000), '/api/Shutdown?json', {})).text) as unknown;
  });
  expect(await Promise.all(answers)).toEqual([
    null,
    { code: 'UNAUTHORIZED', error: 'only the host of this machine may shut it down' },
  ]);
});

test('the application listener works over vsock, and lets calls in flight finish when the agent is told to stop', async () => {
  const agent = await startAgent({
    internal: { address: 'vsock:0xffffffff', port: 8000, insecure_allow_network: true },
    default: { core: { simulator: { quote_delay_ms: 1500 } } },
  });
  const path = agent.socket(8000);
  const key = await ask(path, '/GetKey', { path: 'mine' });
  expect(JSON.parse(key.text)).toMatchObject({ key: expect.stringMatching(/^[0-9a-f]{64}$/) });
  const quotes = ['01', '02'].map((data) => ask(path, '/GetQuote', { report_data: data }));
  await expect.poll(async () => (await ask(path, '/metrics')).text).toContain('dstack_quote_queue_depth 1\n');
  const exited = once(agent.process, 'exit');
  agent.process.kill('SIGTERM');
  for (const quote of await Promise.all(quotes))
    expect(JSON.parse(quote.text)).toMatchObject({ quote: expect.stringMatching(/^04000200/) });
  expect(await exited).toEqual([0, null]);
});

test('an address in use ends the agent with the reason, and leaves nothing open', async () => {
  const twice = { address: 'vsock:1', port: 9000 };
  const agent = await spawnAgent({ internal: { ...twice, insecure_allow_network: true }, external: twice });
  expect((await once(agent.process, 'close'))[0]).toBe(1);
  expect(agent.log()).toContain('listen on vsock 1:9000: Address already in use');
  expect(existsSync(agent.directory.tappdSock)).toBe(false);
});
