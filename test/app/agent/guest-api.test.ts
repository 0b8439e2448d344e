import { writeFileSync } from 'node:fs';
import { release } from 'node:os';
import { join } from 'node:path';
import { expect, it } from 'vitest';
import type { AgentOverrides } from '../../../src/app/agent/guest-agent.ts';
import { cleanups } from '../../support/cleanups.ts';
import { type FakeServer, startFakeServer } from '../../support/http-fake.ts';
import { agentDirectory, type Answer, call, startAgent } from '../../support/running-agent.ts';

const CONTAINER = {
  Id: 'c0ffee',
  Names: ['/app-web-1'],
  Image: 'nginx',
  ImageID: 'sha256:11',
  Created: 1_700_000_000,
  State: 'running',
  Status: 'Up 2 minutes',
};

async function fake(path: string | null): Promise<FakeServer> {
  const server = await startFakeServer(path);
  cleanups.push(() => server.close());
  return server;
}

async function startWithHost(
  hostApiUrl: string,
  overrides: AgentOverrides = {},
): Promise<Record<'ask' | 'get', (method: string) => Promise<Answer>>> {
  const socket = join(agentDirectory().path, 'guest.sock');
  await startAgent(
    { compose: { public_tcbinfo: false }, sysConfig: { host_api_url: hostApiUrl } },
    { 'guest-api': { address: `unix:${socket}` } },
    overrides,
  );
  // As the VMM calls.
  return {
    ask: (method) => call(socket, `http://localhost/api/${method}?json`, {}),
    get: (method) => call(socket, `http://localhost/api/${method}`),
  };
}

it.each([
  ['shows an interface', 'echo "interface: wg0 $WG_HIDE_KEYS"', 'interface: wg0 \n'],
  ['has no interface', '', ''],
  ['is not installed', null, 'spawn wg ENOENT'],
])('tells the host what wg says when it %s', async (_, script, said) => {
  const { path } = agentDirectory();
  if (script !== null) writeFileSync(join(path, 'wg'), `#!/bin/sh\n${script}\n`, { mode: 0o755 });
  const { ask } = await startWithHost('', { environment: { PATH: path, WG_HIDE_KEYS: 'never' } });
  expect((await ask('NetworkInfo')).json['wg_info']).toBe(said);
});

it("answers the host's questions", async () => {
  const engineSocket = join(agentDirectory().path, 'docker.sock');
  const engine = await fake(engineSocket);
  engine.respond = (_request, response) => void response.end(JSON.stringify([CONTAINER]));
  const { ask } = await startWithHost('', { engineSocket, environment: { PATH: agentDirectory().path } });

  expect((await ask('Info')).json).toMatchObject({
    version: expect.stringMatching(/^\d/) as string,
    app_id: expect.stringMatching(/^[0-9a-f]{40}$/) as string,
    app_cert: expect.stringContaining('BEGIN CERTIFICATE') as string,
    tcb_info: '',
  });

  const { json: system } = await ask('SysInfo');
  expect(system).toMatchObject({ kernel_version: release(), disks: [{ mount_point: '/' }] });
  for (const name of ['num_cpus', 'total_memory', 'available_memory', 'used_memory', 'free_memory', 'uptime'])
    expect(system[name], name).toBeGreaterThan(0);
  expect(Number(system['used_memory']) + Number(system['available_memory'])).toBe(system['total_memory']);

  const { json: network } = await ask('NetworkInfo');
  expect(Object.keys(network)).toEqual(['dns_servers', 'gateways', 'interfaces', 'wg_info']);

  expect((await ask('ListContainers')).json).toEqual({
    containers: [
      {
        id: 'c0ffee',
        names: ['/app-web-1'],
        image: 'nginx',
        image_id: 'sha256:11',
        created: 1_700_000_000,
        state: 'running',
        status: 'Up 2 minutes',
      },
    ],
  });
});

it('says why it has no list of containers', async () => {
  const { ask } = await startWithHost('', { engineSocket: '/nonexistent/docker.sock' });
  expect((await ask('ListContainers')).json['error']).toBe(
    'Failed to connect to Docker: connect ENOENT /nonexistent/docker.sock',
  );
});

it('Shutdown answers, tells the host, and then powers off once', async () => {
  const order: string[] = [];
  const host = await fake(null);
  host.respond = (request, response, body) => {
    order.push(`${request.method} ${request.url} ${body}`);
    response.end('null');
  };
  const { ask } = await startWithHost(`${host.url}/api`, { powerOff: async () => void order.push('power off') });
  const answers = await Promise.all([ask('Shutdown'), ask('Shutdown')]);
  expect(answers.map(({ status, json }) => [status, json])).toEqual([
    [200, null],
    [200, null],
  ]);
  await expect.poll(() => order).toContain('power off');
  expect(order).toEqual(['POST /api/Notify?json {"event":"shutdown.progress","payload":"powering off"}', 'power off']);
});

it('powers off although the host takes no notice, and tries again after a failure', async () => {
  let attempts = 0;
  const powerOff = async (): Promise<void> => {
    if (++attempts === 1) throw new Error('systemd is busy');
  };
  const { ask } = await startWithHost('http://127.0.0.1:1/api', { powerOff });
  await ask('Shutdown');
  await expect.poll(() => attempts).toBe(1);
  await ask('Shutdown');
  await expect.poll(() => attempts).toBe(2);
});

it('a link cannot power the machine off', async () => {
  const { get } = await startWithHost('', { powerOff: () => Promise.reject(new Error('never asked')) });
  expect((await get('Shutdown')).json).toMatchObject({ error: 'Shutdown takes POST only' });
});
