import { writeFileSync } from 'node:fs';
import { createServer } from 'node:http';
import { join } from 'node:path';
import { expect, it } from 'vitest';
import { cleanups } from '../../support/cleanups.ts';
import { agentDirectory, call, clock, type RunningAgent, startAgent } from '../../support/running-agent.ts';

/** A container engine that answers every request with `containers`. Returns its socket and the requests it was sent. */
async function engine(containers: readonly object[]): Promise<{ readonly path: string; readonly asked: string[] }> {
  const path = join(agentDirectory().path, 'docker.sock');
  const asked: string[] = [];
  const server = createServer((request, response) => {
    asked.push(decodeURIComponent(request.url ?? ''));
    response.end(JSON.stringify(containers));
  });
  await new Promise<void>((resolve) => void server.listen(path, resolve));
  cleanups.push(() => void server.close());
  return { path, asked };
}

/** The answer of Health once it differs from the one before the first look. */
async function health({ listeners }: RunningAgent): Promise<unknown> {
  const address = listeners.external?.address;
  const url = `http://127.0.0.1:${address?.kind === 'tcp' ? address.port : 0}/prpc/v1/Health`;
  for (;;) {
    const { status, json } = await call(null, url);
    expect(status).toBe(200);
    if (json['healthy'] === true || json['error'] !== '' || (json['unhealthy'] as unknown[]).length > 0) return json;
    await new Promise((resolve) => setTimeout(resolve, 10));
  }
}

const compose = (requirements: object): object => ({ manifest_version: '3', requirements });

it('Health follows the containers of the application', async () => {
  const { path, asked } = await engine([
    { Id: '1', Names: ['/app-web-1'], State: 'running', Status: 'Up 2 minutes (healthy)' },
    { Id: '2', Names: ['/app-db-1'], State: 'running', Status: 'Up 2 seconds (health: starting)' },
  ]);
  const running = await startAgent({ compose: { ...compose({ health_check: true }) } }, {}, { engineSocket: path });
  expect(await health(running)).toEqual({
    healthy: false,
    unhealthy: [{ name: 'app-db-1', status: 'starting' }],
    error: '',
  });
  expect(asked[0]).toBe('/containers/json?all=true&filters={"label":["com.docker.compose.project"]}');
});

it('Health follows the file the application writes', async () => {
  const file = join(agentDirectory().path, 'health');
  writeFileSync(file, `healthy\n${Math.floor(clock())}\n`);
  const running = await startAgent({ compose: { ...compose({ health_check: true, health_status_file: file }) } });
  expect(await health(running)).toEqual({ healthy: true, unhealthy: [], error: '' });
});
