import { join } from 'node:path';
import { expect, test } from 'vitest';
import { needChromium, withPage } from '../support/chromium.js';
import { cleanups } from '../support/cleanups.js';
import { expectAccessible, shows } from '../support/looking.js';
import { startFakeServer } from '../support/http-fake.js';
import { agentDirectory, call, type RunningAgent, startAgent } from '../support/running-agent.js';

function pageOf({ listeners }: RunningAgent): string {
  const address = listeners.external?.address;
  return `http://127.0.0.1:${address?.kind === 'tcp' ? address.port : 0}`;
}

const CONTAINERS = [
  { Id: '1', Names: ['/app-web-1'], State: 'running', Status: 'Up 2 hours (healthy)' },
  { Id: '2', Names: ['/app-db-1'], State: 'exited', Status: 'Exited (1) 5 minutes ago' },
];

test('the page of the agent says which application this is, and how to check it', async (context) => {
  needChromium(context);
  const engineSocket = join(agentDirectory().path, 'docker.sock');
  const engine = await startFakeServer(engineSocket);
  cleanups.push(() => engine.close());
  engine.respond = (_request, response) => void response.end(JSON.stringify(CONTAINERS));
  const agent = await startAgent({ compose: { public_logs: true, public_sysinfo: true } }, {}, { engineSocket });
  await withPage(pageOf(agent), join(agent.directory.path, 'browser'), async (page) => {
    await shows(page, 'Verify this yourself');
    const { json } = await call(null, `${pageOf(agent)}/status.json`);
    expect(json).toMatchObject({ development: true, shows_measurements: true });
    await shows(page, `dstack verify ${pageOf(agent)} --compose app-compose.json --os-image ${json['os_image_hash']}`);
    await shows(page, 'Download app-compose.json');
    expect(await page.evaluate("document.querySelector('#values').textContent")).not.toContain('e3b0c442');
    await shows(page, 'what it signs proves nothing');
    await shows(page, 'Exited (1) 5 minutes ago');
    await shows(page, 'Running for');
    expect(await page.evaluate("document.querySelector('#containers a').getAttribute('href')")).toBe(
      '/logs/app-web-1?text&bare&timestamps&follow&tail=20',
    );
    await page.evaluate("for (const part of document.querySelectorAll('details')) part.open = true");
    await shows(page, 'compose-hash');
    await expectAccessible(page, 'agent');
  });
}, 180_000);

test('it hides what the compose file hides', async () => {
  const agent = await startAgent({ compose: { public_tcbinfo: false } });
  const { json } = await call(null, `${pageOf(agent)}/status.json`);
  expect(json).toMatchObject({ shows_measurements: false, event_log: '', app_compose: '', key_provider: '' });
});
