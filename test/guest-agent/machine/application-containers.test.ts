import { once } from 'node:events';
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { createServer } from 'node:http';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { describe, expect, it, onTestFinished, vi } from 'vitest';
import { healthOfContainers } from '../../../src/guest-agent/health.ts';
import { applicationContainers } from '../../../src/guest-agent/machine/application-health.ts';
import { ContainerEngine } from '../../../src/guest-agent/machine/container-engine.ts';

/** `health` is the last result; `declared` stands for a check that has never run. */
type Row = readonly [project: string, name: string, state: string, health?: string];

const labels = (project: string, name: string): object => ({
  'com.docker.compose.project': project,
  'com.docker.compose.oneoff': name.includes('-run-') ? 'True' : 'False',
});

const inspection = ([project, name, state, health]: Row): object => ({
  Name: name,
  State: { Status: state, Health: health === undefined || health === 'declared' ? undefined : { Status: health } },
  Config: { Labels: labels(project, name), Healthcheck: health && { Test: ['CMD', 'true'] } },
});

const summary = ([project, name, state, health]: Row): object => ({
  Id: name,
  Names: [`/${name}`],
  Labels: labels(project, name),
  State: state,
  Status: state === 'running' ? `Up 2 minutes${health ? ` (${health})` : ''}` : 'Exited (0) 2 minutes ago',
});

/** The verdict and the names of the unhealthy containers, when only the runtime of `runner` has `rows`. */
async function verdict(runner: string, project: string | null, rows: readonly Row[]): Promise<unknown[]> {
  const folder = mkdtempSync(join(tmpdir(), 'containers-'));
  const [inDocker, inContainerd] = runner === 'docker-compose' ? [rows, []] : [[], rows];
  const server = createServer(({ url = '' }, response) => {
    const row = inDocker.find(([, name]) => url.startsWith(`/containers/${name}/json`));
    response.end(JSON.stringify(row === undefined ? inDocker.map(summary) : inspection(row)));
  }).listen(join(folder, 'docker.sock'));
  await once(server, 'listening');
  const engine = new ContainerEngine(join(folder, 'docker.sock'));
  onTestFinished(async () => {
    await engine.close();
    server.close();
    rmSync(folder, { recursive: true });
  });
  const options = project === null ? 'dstack --snapshotter overlayfs' : 'own --snapshotter stargz';
  const ids = inContainerd.map(([, name]) => name);
  const script = `#!/bin/sh
case "$*" in
  '--namespace ${options} ps -a -q') echo '${ids.join('\n')}' ;;
  '--namespace ${options} inspect ${ids.join(' ')}') echo '${JSON.stringify(inContainerd.map(inspection))}' ;;
  *) exit 1 ;;
esac`;
  writeFileSync(join(folder, 'nerdctl'), script, { mode: 0o755 });
  vi.stubEnv('PATH', folder);
  const runtimeFile = join(folder, 'runtime.json');
  if (project !== null)
    writeFileSync(runtimeFile, JSON.stringify({ namespace: 'own', project, snapshotter: 'stargz' }));
  const { healthy, unhealthy } = healthOfContainers(await applicationContainers(runner, engine, runtimeFile));
  return [healthy, ...unhealthy.map(({ name }) => name)];
}

const WEB: Row = ['app', 'web', 'running', 'healthy'];

describe.each(['docker-compose', 'nerdctl-compose'])('%s', (runner) => {
  it.each<[string, string | null, Row[], unknown[]]>([
    ['a finished migration', 'app', [WEB, ['app', 'migrate', 'exited']], [true]],
    ['a finished `compose run`', 'app', [WEB, ['app', 'web-run-1', 'exited', 'unhealthy']], [true]],
    ['a crash after a passed check', 'app', [WEB, ['app', 'db', 'exited', 'healthy']], [false, 'db']],
    ['a container that waits for its start', 'app', [WEB, ['app', 'api', 'created', 'declared']], [false, 'api']],
    ['a failing container of another project', 'app', [WEB, ['old', 'db', 'running', 'unhealthy']], [true]],
    ['only a healthy container of another project', 'new', [WEB], [false]],
    ['a stopped project, on an older image', null, [WEB, ['old', 'db', 'exited', 'unhealthy']], [true]],
    ['nothing running, on an older image', null, [['app', 'db', 'exited', 'unhealthy']], [false, 'db']],
    ['no container', 'app', [], [false]],
  ])('%s', async (_what, project, rows, expected) => {
    expect(await verdict(runner, project, rows)).toEqual(expected);
  });
});
