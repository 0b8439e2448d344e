import { mkdirSync, readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { expect, test } from 'vitest';
import { valueAt } from '../../src/lib/config/merge.ts';
import { sha256 } from '../../src/lib/crypto/sha256.ts';
import { hex } from '../../src/lib/encoding/hex.ts';
import { agentConfig, createWorkspace } from '../../src/cli/dev/workspace.ts';
import { needChromium, withPage } from '../support/chromium.ts';
import { cleanups } from '../support/cleanups.ts';
import { PLATFORMS, startMachine } from '../support/cli/machines.ts';
import { copied, expectAccessible, navigate, shows, text } from '../support/looking.ts';
import { startFakeServer } from '../support/http-fake.ts';
import { agentDirectory, call, onSocket, type RunningAgent, startAgent } from '../support/running-agent.ts';
import { runShown } from '../support/shown-command.ts';
import { DEVELOPMENT_GCP_PROJECT } from '../../src/simulator/tpm/tpm-pki.ts';

function pageOf({ listeners }: RunningAgent): string {
  const address = listeners.external?.address;
  return `http://127.0.0.1:${address?.kind === 'tcp' ? address.port : 0}`;
}

const CONTAINERS = [
  { Id: '1', Names: ['/app-web-1'], State: 'running', Status: 'Up 2 hours (healthy)' },
  { Id: '2', Names: ['/app-db-1'], State: 'exited', Status: 'Exited (1) 5 minutes ago' },
  { Id: '3', Names: ['/app-migrate-1'], State: 'exited', Status: 'Exited (0) 2 hours ago' },
  { Id: '4', Names: ['/app-cache-1'], State: 'running', Status: 'Up 2 hours (unhealthy)' },
];

test('the page of the agent says which application this is, and how to check it', async (context) => {
  needChromium(context);
  const engineSocket = join(agentDirectory().path, 'docker.sock');
  const engine = await startFakeServer(engineSocket);
  cleanups.push(() => engine.close());
  engine.respond = (_request, response) => void response.end(JSON.stringify(CONTAINERS));
  const keys_file = join(agentDirectory().path, 'keys.json');
  const keys = JSON.parse(readFileSync(keys_file, 'utf8'));
  const mr = 'c5'.repeat(32);
  writeFileSync(keys_file, JSON.stringify({ ...keys, key_provider: { Local: { ...keys.key_provider.None, mr } } }));
  const compose = { public_logs: true, public_sysinfo: true, key_provider: 'local', key_provider_id: mr };
  const agent = await startAgent({ compose }, { default: { core: { keys_file } } }, { engineSocket });
  await withPage(pageOf(agent), join(agent.directory.path, 'browser'), async (page) => {
    await shows(page, 'app-web-1');
    const { json } = await call(null, `${pageOf(agent)}/status.json`);
    expect(json).toMatchObject({ development: true, shows_measurements: true });
    expect(await copied(page, 'command')).toBe(
      `dstack verify ${pageOf(agent)} --expect "$DSTACK_DEV_DIR/clients/expect.json" --dev`,
    );
    expect(await text(page, 'values')).toMatch(/local key provider; its measurement ends in (c5){8}\n/);
    const badges =
      "[...document.querySelectorAll('#containers .badge')].map((it) => `${it.className}: ${it.innerText}`)";
    expect(await page.evaluate(badges)).toEqual([
      'badge good: running',
      'badge bad: exited',
      'badge quiet: exited',
      'badge bad: unhealthy',
    ]);
    expect(await page.evaluate("document.querySelector('#values').textContent")).not.toContain('e3b0c442');
    await shows(page, 'what it signs proves nothing');
    await shows(page, 'Exited (1) 5 minutes ago');
    await shows(page, 'Running for');
    expect(await page.evaluate("document.querySelector('#containers a').getAttribute('href')")).toBe(
      '/logs/app-web-1?text&bare&timestamps&follow&tail=20',
    );
    await expectAccessible(page, 'agent');
    await page.evaluate("for (const part of document.querySelectorAll('details')) part.open = true");
    await shows(page, 'compose-hash');
    await expectAccessible(page, 'agent-unfolded');
  });
}, 180_000);

test('its command works as shown on every platform, and refuses another application', async (context) => {
  needChromium(context);
  await withPage('about:blank', join(agentDirectory().path, 'browser'), async (page) => {
    for (const platform of PLATFORMS) {
      const { url, trust, composeFile, osImage } = await startMachine(platform);
      const folder = agentDirectory().path;
      mkdirSync(join(folder, 'clients'));
      const save = (name: string, json: unknown): void => writeFileSync(join(folder, name), JSON.stringify(json));
      const unused = { directory: '', agentSocket: '', kmsUrl: '', kmsRoot: '', policyFile: '', osImage, gpus: 0 };
      save('system.json', { ...unused, verification: trust });
      await navigate(page, url);
      await shows(page, 'dstack verify');
      const isShown = (id: string) => page.evaluate(`!document.getElementById('${id}').hidden`);
      const hasEvents = !['nitro', 'sev-snp'].includes(platform);
      expect([await isShown('log'), await isShown('no-events')], platform).toEqual([hasEvents, !hasEvents]);
      const projects = platform === 'gcp-tdx' ? { gcpProjects: [DEVELOPMENT_GCP_PROJECT] } : {};
      const verified = async (published: object): Promise<string> => {
        save('clients/expect.json', { version: 1, platforms: [platform], ...projects, ...published });
        return runShown(await copied(page, 'command'), folder, { DSTACK_DEV_DIR: folder });
      };
      const compose = platform === 'nitro' ? {} : { composeHashes: [hex(sha256(readFileSync(composeFile)))] };
      expect(await verified({ ...compose, osImages: [osImage] }), platform).toMatch(/^0 SIMULATED/);
      expect(await verified({ ...compose, osImages: ['00'.repeat(32)] }), platform).toMatch(/^1 REFUSED/);
    }
  });
}, 180_000);

test('it hides what the compose file hides, and then offers no command that would fail', async (context) => {
  const agent = await startAgent({ compose: { public_tcbinfo: false } });
  const { json } = await call(null, `${pageOf(agent)}/status.json`);
  expect(json).toMatchObject({ shows_measurements: false, events: [], app_compose: '', key_provider: '' });
  needChromium(context);
  await withPage(pageOf(agent), join(agent.directory.path, 'browser'), async (page) => {
    await shows(page, 'it cannot prove what runs here');
    expect(await page.evaluate('document.body.innerText')).not.toContain('dstack verify');
    await expectAccessible(page, 'agent-private');
  });
}, 180_000);

test("under `dstack dev`, it shows every event in order, a headline, and no other project's containers", async (context) => {
  needChromium(context);
  const folder = agentDirectory().path;
  const engineSocket = join(folder, 'docker.sock');
  const engine = await startFakeServer(engineSocket);
  cleanups.push(() => engine.close());
  // Like Docker, it lists only the containers that have the label of a filter.
  engine.respond = ({ url = '' }, response) =>
    void response.end(JSON.stringify(url.includes('label') ? [] : CONTAINERS));
  const ofDev = agentConfig(createWorkspace(join(folder, 'dev'), { kms: 1, agent: 2 }, Date.now() / 1000));
  const simulator = { compose_project: valueAt(ofDev, 'default.core.simulator.compose_project') };
  const compose = { name: '', public_logs: true };
  const agent = await startAgent({ compose }, { default: { core: { simulator } } }, { engineSocket });
  const events = ['config-loaded', 'config-loaded', 'config-loaded', '2024'].map((name, at) => [name, `0${at}`]);
  for (const [event, payload] of events) await onSocket(agent, '/EmitEvent', { event, payload });
  await onSocket(agent, '/EmitEvent', { event: 'greeting', payload: hex(Buffer.from('héllo')) });
  await withPage(pageOf(agent), join(folder, 'browser'), async (page) => {
    await shows(page, 'An application without a name');
    const rows =
      "[...document.querySelectorAll('#events div')].map((row) => [...row.children].map((it) => it.textContent))";
    expect((await page.evaluate<string[][]>(rows)).slice(-5)).toEqual([...events, ['greeting', 'héllo']]);
    expect(await page.evaluate('document.body.innerText')).not.toContain('app-web-1');
    expect((await fetch(`${pageOf(agent)}/logs/app-web-1`)).status).toBe(404);
  });
}, 180_000);

test("it follows the application's health without a reload", async (context) => {
  needChromium(context);
  const folder = agentDirectory().path;
  const report = (status: string, age = 0): void =>
    writeFileSync(join(folder, 'health'), `${status}\n${Math.floor(Date.now() / 1000) - age}\n`);
  const checked = (requirements: object) =>
    startAgent({ compose: { manifest_version: '3', requirements: { health_check: true, ...requirements } } });
  report('unhealthy', -3600);
  const agent = await checked({ health_status_file: join(folder, 'health') });
  await withPage(pageOf(agent), join(folder, 'browser'), async (page) => {
    await shows(page, 'It is not healthy.');
    await shows(page, 'The agent gets no list from the container engine');
    expect(await page.evaluate("document.getElementById('verdict').className")).toBe('verdict refused');
    report('healthy', -3600);
    await shows(page, 'It is healthy.');
    report('healthy', 3600);
    await shows(page, 'Its health is unknown: the health status file is too old.');
    await navigate(page, pageOf(await checked({})));
    await shows(page, 'Its health is unknown');
  });
}, 180_000);
