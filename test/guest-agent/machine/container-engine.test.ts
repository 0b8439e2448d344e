import { writeFileSync } from 'node:fs';
import type { ServerResponse } from 'node:http';
import { expect, it } from 'vitest';
import { logsUrl } from '../../../src/guest-agent/handlers/logs-url.ts';
import { applicationContainers } from '../../../src/guest-agent/machine/application-health.ts';
import { ContainerEngine } from '../../../src/guest-agent/machine/container-engine.ts';
import { ANONYMOUS } from '../../../src/http/access.ts';
import { listenTcp } from '../../../src/http/listen/tcp.ts';
import { messageChain } from '../../../src/lib/errors/base.ts';
import { cleanups } from '../../support/cleanups.ts';
import { get, handlerOf, raw, RawClient } from '../../support/http/fixture.ts';
import { startFakeServer } from '../../support/http-fake.ts';
import { refusedWith } from '../../support/refused-with.ts';
import { agentDirectory } from '../../support/running-agent.ts';

/** An engine with the stopped container `web` in its project, and the URL of its logs. */
async function start(respond: (response: ServerResponse) => unknown, listStatus = 200) {
  const { path } = agentDirectory();
  const docker = await startFakeServer(`${path}/docker.sock`);
  const list = JSON.stringify([{ Id: 'c0ffee', Names: ['/web'], State: 'exited', Status: '' }]);
  docker.respond = ({ url }, response) =>
    void (url?.startsWith('/containers/json') ? response.writeHead(listStatus).end(list) : respond(response));
  const engine = new ContainerEngine(`${path}/docker.sock`, 'app');
  const handler = handlerOf({ plain: [logsUrl(engine.logs, () => 0)], access: new Map([['plain/logs', ANONYMOUS]]) });
  const listener = await listenTcp({ host: '127.0.0.1', port: 0 }, { handler });
  cleanups.push(
    () => engine.close(),
    docker.close,
    () => listener.stop(0),
  );
  return { engine, listener, path };
}

it.each([
  ['web', 409, 404, 'dead or is being removed'],
  ['web', 500, 503, 'the container engine answered 500'],
  ['of-another-project', 200, 404, 'no such container'],
  ['web?tail=-1', 200, 200, 'Invalid tail'],
])('the log %s is refused where the engine would answer %i', async (name, ofEngine, status, text) => {
  const { listener } = await start((response) => response.writeHead(ofEngine).end());
  // One more than a peer may read at a time, so each refusal must give its place back.
  for (let count = 0; count < 17; count++)
    expect(await raw(listener, get(`/logs/${name}`))).toMatchObject({ status, body: expect.stringContaining(text) });
});

it('a peer reads at most 16 logs at a time', async () => {
  const reading: ServerResponse[] = [];
  const { listener } = await start((response) => reading.push(response));
  for (let count = 0; count < 16; count++) new RawClient(listener).send(get('/logs/web?follow'));
  await expect.poll(() => reading.length, { timeout: 30_000 }).toBe(16);
  expect(await raw(listener, get('/logs/web'))).toMatchObject({
    status: 429,
    body: expect.stringContaining('too many logs'),
  });
});

it.each([
  [500, 'Failed to list containers: the container engine answered 500'],
  [200, 'the container engine answered 502'],
])('a failure of the engine is not taken for health, with a list of status %i', async (listStatus, text) => {
  const { engine } = await start((response) => response.writeHead(502).end('{}'), listStatus);
  await expect(engine.composeContainers()).rejects.toThrow(refusedWith('NOT_READY', text));
});

it('a malformed description of a container is not quoted', async () => {
  const { engine } = await start((response) => response.end('{"Env":[swordfish]}'));
  expect(await engine.composeContainers().catch(messageChain)).toBe('the description of a container is not valid JSON');
});

it('a damaged record of the Compose project is not taken for an absent one', async () => {
  const { engine, path } = await start((response) => response.end());
  writeFileSync(`${path}/runtime.json`, '{"project":');
  await expect(applicationContainers('docker-compose', engine, `${path}/runtime.json`)).rejects.toThrow(
    'cannot read the Compose project',
  );
});
