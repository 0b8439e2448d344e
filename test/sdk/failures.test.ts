import { mkdirSync, mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { createServer, type RequestListener } from 'node:http';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterEach, describe, expect, it, vi } from 'vitest';
import { explainFailure } from '../../sdk/typescript/src/agent-address.ts';
import { DstackClient, DstackClientV1 } from '../../sdk/typescript/src/index.ts';
import { cleanups } from '../support/cleanups.ts';
import { OTHER_PROTOCOL } from '../support/http/other-protocol.ts';

const KEY = { key: '66'.repeat(32), signature_chain: ['22'.repeat(65), ''] };

function scratch(): string {
  const directory = mkdtempSync(join(tmpdir(), 'sdk-'));
  cleanups.push(() => rmSync(directory, { recursive: true, force: true }));
  return directory;
}

/** Answers like a faulty guest agent. Returns the path of its socket. */
async function serve(listener: RequestListener): Promise<string> {
  const path = join(scratch(), 'agent.sock');
  const server = createServer(listener);
  await new Promise<void>((resolve) => server.listen(path, resolve));
  cleanups.push(() => {
    server.closeAllConnections();
    server.close();
  });
  return path;
}

const answer =
  (status: number, body: string): RequestListener =>
  (_request, response) => {
    response.writeHead(status, { 'content-type': 'application/json' }).end(body);
  };

afterEach(() => vi.unstubAllEnvs());

describe('DstackClient finds the agent', () => {
  it('at the address given, else at that of the environment', async () => {
    const path = await serve(answer(200, JSON.stringify(KEY)));
    vi.stubEnv('DSTACK_SIMULATOR_ENDPOINT', path);
    expect(await new DstackClient().getKey('')).toHaveLength(32);
    await expect(new DstackClient('/nowhere').getKey('')).rejects.toMatchObject({ code: 'UNREACHABLE' });
    vi.stubEnv('DSTACK_SIMULATOR_ENDPOINT', '/nowhere');
    expect(await new DstackClient(path).getKey('')).toHaveLength(32);
    expect(await new DstackClient(`unix:${path}`).getKey('')).toHaveLength(32);
  });

  it('over HTTP, below the path of the URL', async () => {
    const server = createServer((request, response) =>
      answer(request.url === '/base/GetKey' ? 200 : 404, JSON.stringify(KEY))(request, response as never),
    );
    await new Promise<void>((resolve) => server.listen(0, '127.0.0.1', resolve));
    cleanups.push(() => void server.close());
    const address = server.address();
    const port = typeof address === 'object' ? address?.port : undefined;
    expect(await new DstackClient(`http://127.0.0.1:${port}/base/`).getKey('')).toHaveLength(32);
  });

  it('which may start after the client was made', async () => {
    vi.stubEnv('DSTACK_SIMULATOR_ENDPOINT', '/nowhere');
    const client = new DstackClient();
    expect(await client.isReachable()).toBe(false);
    vi.stubEnv('DSTACK_SIMULATOR_ENDPOINT', await serve(answer(200, JSON.stringify(KEY))));
    expect(await client.isReachable()).toBe(true);
  });
});

describe('DstackClient', () => {
  it('repeats a call that broke off, but no event, which may have been measured', async () => {
    const broken = new Set<string>();
    const asked: string[] = [];
    const client = new DstackClient(
      await serve((request, response) => {
        const { url = '' } = request;
        asked.push(url);
        if (broken.has(url)) return answer(200, JSON.stringify(KEY))(request, response);
        broken.add(url);
        request.socket.destroy();
      }),
    );
    expect(await client.getKey('')).toHaveLength(32);
    await expect(client.emitEvent('a', 'b')).rejects.toMatchObject({ code: 'UNREACHABLE' });
    expect(asked).toEqual(['/GetKey', '/GetKey', '/EmitEvent']);
  });
});

describe('DstackClient says what to do', () => {
  it('without a socket', async () => {
    await expect(new DstackClient('/nowhere').getKey('')).rejects.toThrow(
      /^no socket at \/nowhere: mount it into the container .*, or correct the path/,
    );
  });

  it('in a shell that has not loaded the env file', () => {
    const socketPath = '/var/run/dstack.sock';
    const advice = explainFailure({ socketPath }, 'ENOENT');
    expect(advice).toContain('that it prints in this shell (without --onboard or --dir: `. ~/.dstack-dev/env`)');
    expect(explainFailure({ socketPath }, 'ENOENT', true)).toContain('correct the path');
  });

  it.each(['agent', 'apps/agent'])('when `dstack dev` has left its socket in %s', async (below) => {
    const folder = join(scratch(), 'my dev');
    const socket = join(folder, below, 'dstack.sock');
    const key = (): Promise<unknown> => new DstackClient(socket).getKey('');
    const step = `${socket}: start \`dstack dev\` if it has stopped, and when it is ready, load the env file that it prints in this shell (last time: \`. '${folder}/env'\`)`;
    await expect(key()).rejects.toThrow('mount it');
    vi.stubEnv('DSTACK_DEV_DIR', folder);
    await expect(key()).rejects.toThrow(`no socket at ${step}`);
    vi.unstubAllEnvs();
    mkdirSync(join(folder, below), { recursive: true });
    for (const file of [socket, join(folder, 'env')]) writeFileSync(file, '');
    await expect(key()).rejects.toThrow(`nothing listens at ${step}`);
  });

  it('where Docker made a directory of that name', async () => {
    const path = join(scratch(), 'dstack.sock');
    mkdirSync(path);
    await expect(new DstackClient(path).getKey('')).rejects.toThrow(/is a directory: .* Remove it .*rmdir/);
  });

  it.each([
    ['.keys', /itself\. Use the path of the guest agent's dstack\.sock$/],
    ['dstack.sock', /itself\. Use \/.*\/dstack\.sock$/],
  ])('with a directory that holds %s, and so must stay', async (name, advice) => {
    const path = scratch();
    mkdirSync(join(path, name));
    await expect(new DstackClient(path).getKey('')).rejects.toThrow(advice);
  });

  it.each([{}, { code: 'NOT_FOUND' }])(
    "where the agent is upstream's or of 0.2, which have no tokens: %j",
    async (code) => {
      const path = await serve(answer(400, JSON.stringify({ error: 'Service not found: GetToken', ...code })));
      await expect(new DstackClient(path).getToken('vault')).rejects.toMatchObject({
        code: 'REFUSED',
        message: expect.stringContaining('the agent of dstack-node'),
      });
    },
  );

  it('where the agent has no such API', async () => {
    const path = await serve(
      ({ url }, response) => void response.writeHead(url === '/Version' ? 400 : 404).end('<html>'),
    );
    await expect(new DstackClientV1(path).version()).rejects.toThrow('too old for this call: it has no /v1/Version');
  });
});

describe('DstackClient takes no bad answer', () => {
  it('that is endless', async () => {
    const piece = Buffer.alloc(1024 * 1024, ' ');
    const endless: RequestListener = (_request, response) => {
      const more = (error?: Error | null): void => void (error || response.destroyed || response.write(piece, more));
      more();
    };
    await expect(new DstackClient(await serve(endless)).getKey('')).rejects.toThrow('answered more than');
  });

  it.each<[string, RequestListener]>([
    ['silent', () => undefined],
    ['silent after its first words', (_request, response) => void response.writeHead(200).write('{')],
  ])('and waits for no agent that is %s', async (_what, listener) => {
    const client = new DstackClient(await serve(listener), { timeoutMs: 100 });
    await expect(client.getKey('')).rejects.toMatchObject({ code: 'TIMEOUT' });
  });

  it.each<[string, RequestListener]>([
    ['ends during a call', (request) => void request.socket.destroy()],
    ['changes to another protocol', ({ socket }) => void socket.write(OTHER_PROTOCOL)],
  ])('and says so when the agent %s', async (_what, listener) => {
    const client = new DstackClient(await serve(listener));
    await expect(client.getKey('')).rejects.toMatchObject({ code: 'UNREACHABLE' });
  });
});
