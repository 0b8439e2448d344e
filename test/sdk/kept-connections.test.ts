// The drivers make a new client for each call, and Python's asynchronous one a new event loop too.
import { execFile } from 'node:child_process';
import { once } from 'node:events';
import { renameSync, rmSync, symlinkSync } from 'node:fs';
import { createServer } from 'node:http';
import type { Socket } from 'node:net';
import { join } from 'node:path';
import { text } from 'node:stream/consumers';
import { promisify } from 'node:util';
import { describe, expect, it, onTestFinished } from 'vitest';
import { DstackClient } from '../../sdk/typescript/src/index.ts';
import { requireProgram } from '../support/require-program.ts';
import { startAgent } from '../support/running-agent.ts';
import { scratchFolder } from '../support/sdk/svid-agent.ts';
import { callSdk, type SdkCall, SDKS } from '../support/sdk/three-sdks.ts';

/** Each name has its own key, so a test sees whose answer a call has got. */
const keyOf = (name: string): string => Buffer.from(name.padEnd(32)).toString('hex');
const bodyOf = (name: string): string => JSON.stringify({ key: keyOf(name), signature_chain: [] });
const onTheWire = (name: string): string =>
  `HTTP/1.1 200 OK\r\nConnection: keep-alive\r\nContent-Length: ${bodyOf(name).length}\r\n\r\n${bodyOf(name)}`;
const got = (...names: string[]) => names.map((name) => ({ code: 'OK', text: keyOf(name) }));

interface Asked {
  /** The name of a key or of an event. */
  readonly name: string;
  readonly socket: Socket;
  readonly isReused: boolean;
  /** Answers as an agent does. */
  readonly answer: () => void;
}

/** An agent that closes no connection by itself. */
async function serve(respond = ({ answer }: Asked): unknown => answer(), path = join(scratchFolder(), 'agent.sock')) {
  const [names, connections] = [[] as string[], new Set<Socket>()];
  const server = createServer({ keepAliveTimeout: 0 }, async (request, response) => {
    const { socket } = request;
    const message = JSON.parse(await text(request));
    const [name, isReused] = [message.path ?? message.event, connections.has(socket)];
    names.push(name);
    connections.add(socket);
    const answer = (): void => void response.setHeader('content-length', bodyOf(name).length).end(bodyOf(name));
    respond({ name, socket, isReused, answer });
  });
  const stop = (): void => server.close().closeAllConnections();
  onTestFinished(stop);
  await once(server.listen(path), 'listening');
  const getKey = (name: string): SdkCall => ({ socket: path, call: 'getKey', arguments: [name] });
  const emitEvent = (name: string): SdkCall => ({ socket: path, call: 'emitEvent', arguments: [name, ''] });
  const open = (): number => [...connections].filter(({ destroyed }) => !destroyed).length;
  return { path, names, connections, open, stop, getKey, emitEvent };
}

describe.each(SDKS)('the SDK for %s', { timeout: 180_000 }, (sdk) => {
  it('has one connection for many clients, keeps agents apart, and ends in silence', async (context) => {
    const [one, other] = [await serve(), await serve()];
    const names = Array.from({ length: 30 }, (_, index) => `key-${index}`);
    const calls = names.map((name, index) => (index % 2 === 0 ? one : other).getKey(name));
    const { outcomes, stderr } = await callSdk(context, sdk, calls, ['env', 'PYTHONDEVMODE=1']);
    expect(outcomes).toMatchObject(got(...names));
    expect([one.connections.size, other.connections.size, other.names.length, stderr]).toEqual([1, 1, 15, '']);
  });

  it('loses no call to an agent that closes each idle connection just as a call arrives', async (context) => {
    const agent = await serve(({ isReused, socket, answer }) => (isReused ? socket.destroy() : answer()));
    const { outcomes } = await callSdk(context, sdk, ['a', 'b', 'c', 'd'].map(agent.getKey));
    expect(outcomes).toMatchObject(got('a', 'b', 'c', 'd'));
    expect(agent.names).toEqual(['a', 'b', 'b', 'c', 'd', 'd']);
  });

  it('loses no call to an agent that has restarted', async (context) => {
    const agent = await serve();
    const restarter = await serve(async ({ answer }) => {
      agent.stop();
      rmSync(agent.path, { force: true });
      await serve(undefined, agent.path);
      answer();
    });
    const { outcomes } = await callSdk(context, sdk, [agent.getKey('a'), restarter.getKey('b'), agent.getKey('c')]);
    expect([outcomes, agent.names]).toMatchObject([got('a', 'b', 'c'), ['a']]);
  });

  it('sends each event once, and on a new connection', async (context) => {
    const agent = await serve(({ name, isReused, socket, answer }) =>
      isReused || name === 'broken' ? socket.destroy() : answer(),
    );
    const calls = [agent.getKey('a'), ...['first', 'broken', 'last'].map(agent.emitEvent)];
    const { outcomes } = await callSdk(context, sdk, calls);
    expect(outcomes.map(({ code }) => code)).toEqual(['OK', 'OK', 'UNREACHABLE', 'OK']);
    expect(agent.names).toEqual(['a', 'first', 'broken', 'last']);
  });

  it.for([0, onTheWire('slow').length - 40])(
    'gives no later call the answer that came too late, after %i bytes in time',
    async (early, context) => {
      let sendRest = (): unknown => undefined;
      const agent = await serve(({ name, socket, answer }) => {
        if (name === 'slow') {
          socket.write(onTheWire(name).slice(0, early));
          sendRest = () => socket.write(onTheWire(name).slice(early));
          return;
        }
        sendRest();
        answer();
      });
      const calls = [agent.getKey('a'), { ...agent.getKey('slow'), timeoutMs: 300 }, agent.getKey('b')];
      const { outcomes } = await callSdk(context, sdk, calls);
      expect(outcomes).toMatchObject([...got('a'), { code: 'TIMEOUT' }, ...got('b')]);
      expect([agent.names, agent.connections.size]).toEqual([['a', 'slow', 'b'], 2]);
    },
  );

  it('takes no answer that arrived on an idle connection', async (context) => {
    const agent = await serve();
    // Without the pause, the caller may get both in one turn of its event loop, and in either order.
    const trigger = await serve(({ answer }) =>
      [...agent.connections][0]?.write(onTheWire('stray'), () => setTimeout(answer, 200)),
    );
    const { outcomes } = await callSdk(context, sdk, [agent.getKey('a'), trigger.getKey('b'), agent.getKey('c')]);
    expect(outcomes).toMatchObject(got('a', 'b', 'c'));
  });

  it('asks the right agent after a path has gone to another and back while it connected', async (context) => {
    const link = join(scratchFolder(), 'link.sock');
    let flipping: NodeJS.Immediate | undefined;
    onTestFinished(() => clearImmediate(flipping));
    const pointAt = ({ path }: { path: string }): void => {
      symlinkSync(path, `${link}.new`);
      renameSync(`${link}.new`, link);
    };
    const settle = ({ answer }: Asked): void => {
      clearImmediate(flipping);
      pointAt(right);
      answer();
    };
    const [right, wrong] = [await serve(settle), await serve(settle)];
    const flip = (): void => {
      for (const agent of [right, wrong, right, wrong, right]) pointAt(agent);
      flipping = setImmediate(flip);
    };
    const flipper = await serve(({ answer }) => {
      for (const connection of [...right.connections, ...wrong.connections]) connection.destroy();
      flip();
      setTimeout(answer, 1);
    });
    const byLink = (name: string): SdkCall => ({ ...right.getKey(name), socket: link });
    const rounds = Array.from({ length: 100 }, () => [flipper.getKey('flip'), byLink('during'), byLink('after')]);
    await callSdk(context, sdk, rounds.flat());
    expect([right, wrong].map(({ names }) => names.filter((name) => name === 'after').length)).toEqual([100, 0]);
  });

  it('makes each call on a new connection where there is no /proc', async (context) => {
    requireProgram(context, 'unshare');
    const agent = await serve();
    const withoutProc = ['unshare', '-rm', 'sh', '-c', 'mount -t tmpfs none /proc && exec "$@"', 'sh'];
    const { outcomes } = await callSdk(context, sdk, ['a', 'b'].map(agent.getKey), withoutProc);
    expect([outcomes, agent.connections.size]).toMatchObject([got('a', 'b'), 2]);
  });

  it('gives no connection of a link to the callers of the socket itself', async (context) => {
    const agent = await serve();
    symlinkSync(agent.path, `${agent.path}.link`);
    const calls = [{ ...agent.getKey('a'), socket: `${agent.path}.link` }, agent.getKey('b')];
    const { outcomes } = await callSdk(context, sdk, calls);
    expect([outcomes, agent.connections.size]).toMatchObject([got('a', 'b'), 2]);
  });

  it('follows a path that comes to name another agent, or none, while the first one still runs', async (context) => {
    const [first, second] = [await serve(), await serve()];
    const mover = await serve(({ name, answer }) => {
      if (name === 'replace') renameSync(second.path, first.path);
      else rmSync(first.path);
      answer();
    });
    const calls = ['a', 'replace', 'b', 'remove', 'c'].map((name, at) => (at % 2 === 0 ? first : mover).getKey(name));
    const { outcomes } = await callSdk(context, sdk, calls);
    expect(outcomes).toMatchObject([...got('a', 'replace', 'b', 'remove'), { code: 'UNREACHABLE' }]);
    expect([first.names, second.names]).toEqual([['a'], ['b']]);
  });
});

describe('the SDK for TypeScript', () => {
  it('keeps 16 connections of a burst, and gives each call its own key', async () => {
    const agent = await serve();
    const names = Array.from({ length: 50 }, (_, index) => `key-${index}`);
    const keys = await Promise.all(names.map((name) => new DstackClient(agent.path).getKey(name)));
    expect(keys.map((key) => Buffer.from(key).toString('hex'))).toEqual(names.map(keyOf));
    await expect.poll(agent.open).toBe(16);
  });

  it('leaves nothing that keeps a process alive, and no key in the pool that small Buffers share', async () => {
    const code = `import { DstackClient } from '@dstack/sdk';
      const client = new DstackClient(process.argv[1]);
      const active = () => process.getActiveResourcesInfo().filter((kind) => /Timeout|Pipe/.test(kind)).length;
      const [before, pools] = [active(), []];
      for (const name of ['first-name', 'other-name']) {
        pools.push(Buffer.allocUnsafe(1).buffer);
        await client.getKey(name);
        pools.push(Buffer.allocUnsafe(1).buffer);
      }
      const alive = active() - before;
      console.log(JSON.stringify({ alive, shared: pools.map((pool) => Buffer.from(pool).toString('latin1')).join() }));`;
    const command = ['--input-type=module', '-e', code, (await serve()).path];
    const { stdout } = await promisify(execFile)(process.execPath, command, { cwd: import.meta.dirname });
    const { alive, shared } = JSON.parse(stdout);
    expect(alive).toBe(0);
    for (const form of ['other-name'.padEnd(32), keyOf('other-name')]) expect(shared.includes(form)).toBe(false);
  });

  it('does not delay the end of a real agent', async () => {
    const { app, directory } = await startAgent();
    const client = new DstackClient(directory.dstackSock);
    const began = performance.now();
    await Promise.all(['a', 'b', 'c'].map((name) => client.getKey(name)));
    await app.stop(60_000);
    // After five seconds, the client would close its idle connections itself.
    expect(performance.now() - began).toBeLessThan(4_000);
  });
});
