import { createHash } from 'node:crypto';
import { readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { Agent, request } from 'undici';
import { expect, it, onTestFinished } from 'vitest';
import { dstack } from '../support/bin/run-dstack.js';
import { startService } from '../support/bin/service.js';
import { scratch } from '../support/native/addon.js';
import { follow } from '../support/page.js';
import { sparePort } from '../support/spare-port.js';

const PATIENCE = { timeout: 60_000, interval: 250 };
const TICKET = 't'.repeat(32);

interface Rules {
  readonly rootEpochs: readonly object[];
  readonly apps: Readonly<Record<string, object>>;
}

function entryOf(root: string): object {
  const { ca_pubkey: caPubkey, k256_pubkey: k256Pubkey } = JSON.parse(root);
  return { caPubkey, k256Pubkey };
}

it('the service of the page allows one application and denies another, and does what the rest of the page says', async () => {
  const folder = await scratch();
  const at = (name: string): string => join(folder, name);
  const own = { '8443': String(await sparePort()) };
  onTestFinished(await follow('docs/guides/policy-service.md', { folder, own }));

  const rules = JSON.parse(readFileSync(at('rules.json'), 'utf8')) as Rules;
  const [[appId, app] = ['', {}]] = Object.entries(rules.apps);
  const setRules = (changes: object): void => writeFileSync(at('rules.json'), JSON.stringify({ ...rules, ...changes }));
  const admin = async (keys: string, ...words: string[]): Promise<string> =>
    String((await dstack(['kms', ...words, '--admin', `unix:${at(keys)}/admin.sock`])).stdout);
  let boots = 0;
  /** The key that a new instance of the allowed application gets, or the error. */
  const boot = async (launchTicket = ''): Promise<string> => {
    const name = at(`boot-${boots++}`);
    const system = JSON.parse(readFileSync(at('agent/sys-config.json'), 'utf8')) as object;
    writeFileSync(`${name}.system`, JSON.stringify({ ...system, launch_ticket: launchTicket }));
    const off = { enabled: false };
    const core = { sys_config_file: `${name}.system` };
    const settings = { default: { core }, internal: { address: `unix:${name}` }, 'internal-v0': off, external: off };
    writeFileSync(`${name}.json`, JSON.stringify(settings));
    const agent = startService(['agent', '--config', `${name}.json`], { cwd: folder, env: { RUST_LOG: 'info' } });
    await expect.poll(agent.log, PATIENCE).toMatch(/keys received|no keys yet/);
    const { stdout, stderr } = await dstack(['key', 'get', 'k', '--endpoint', name]);
    agent.child.kill('SIGKILL');
    return stdout.length > 0 ? stdout.toString('hex') : stderr;
  };

  const first = await boot();
  expect(first).toMatch(/^[0-9a-f]{64}$/);

  writeFileSync(at('rules.json'), 'broken');
  expect(await boot()).toContain('no application keys yet');
  expect(await admin('kms-keys', 'status')).toMatch(/NOT READY[^]*returned 503/);

  const launchTickets = [createHash('sha256').update(`dstack-launch-ticket/v1:${TICKET}`).digest('hex')];
  setRules({ apps: { [appId]: { ...app, launchTickets } } });
  expect(await boot()).toContain('Invalid launch ticket: no launch ticket was presented');
  expect(await boot(TICKET)).toBe(first);

  setRules({ apps: { [appId]: { ...app, currentAppEpoch: 1 } } });
  const second = await boot();
  expect(second).toMatch(new RegExp(`^(?!${first})[0-9a-f]{64}$`));

  const { composeHashes } = app as { composeHashes: string[] };
  setRules({ apps: { [appId]: { ...app, currentAppEpoch: 1, leak: { appEpoch: 0, composeHashes } } } });
  expect(await boot()).toContain('This version had keys that leaked');

  const rootEpochs = [...rules.rootEpochs, entryOf(await admin('kms-keys', 'epochs', 'create', '--json'))];
  setRules({ rootEpochs, apps: { [appId]: { ...app, currentAppEpoch: 1, rootEpoch: 0 } } });
  expect(await admin('kms-keys', 'epochs')).toMatch(/1 +registered/);
  setRules({ rootEpochs, apps: { [appId]: { ...app, currentAppEpoch: 1, rootEpoch: 0 } }, currentRootEpoch: 1 });
  expect(await admin('kms-keys', 'epochs')).toMatch(new RegExp(`1 +current[^]*stay on root epoch 0: ${appId}`));

  // A mistyped stay neither stops another application nor tells the KMS that all stays have ended.
  const setOtherStay = (rootEpoch: unknown): void => {
    const apps = { [appId]: { ...app, currentAppEpoch: 1 }, ['ab'.repeat(20)]: { ...app, rootEpoch } };
    setRules({ rootEpochs, apps, currentRootEpoch: 1 });
  };
  setOtherStay('zero');
  expect(await boot()).toBe(second);
  const dispatcher = new Agent({ connect: { ca: readFileSync(at('policy.crt')) } });
  onTestFinished(() => dispatcher.close());
  const headers = { authorization: `Basic ${btoa(`kms:${readFileSync(at('policy.password'), 'utf8').trim()}`)}` };
  for (const stay of ['zero', '1', -1, 0.5, 10, 1]) {
    setOtherStay(stay);
    const { body } = await request(`https://127.0.0.1:${own['8443']}/`, { dispatcher, headers });
    expect(await body.json(), JSON.stringify(stay)).toMatchObject({ oldestRootEpoch: stay === 1 ? 1 : 0 });
  }

  // "The first start of a KMS", with another KMS that has no keys.
  setRules({ rootEpochs: [] });
  const port = await sparePort();
  const empty = `rpc.port = ${port}\n[core]\ncert_dir = "new"\nonboard.port = ${port}\n`;
  writeFileSync(at('new.toml'), empty + readFileSync(at('webhook.toml'), 'utf8'));
  const env = { NODE_EXTRA_CA_CERTS: 'policy.crt' };
  await startService(['kms', '--config', 'new.toml'], { cwd: folder, env }).logged('serving Onboard');
  const made = await dstack(['kms', 'bootstrap', `127.0.0.1:${port}`, '--domain', 'localhost', '--json']);
  setRules({ rootEpochs: [entryOf(String(made.stdout))] });
  expect(await dstack(['kms', 'finish', `127.0.0.1:${port}`])).toMatchObject({ status: 0 });
  await expect.poll(() => admin('new', 'status'), PATIENCE).toContain('serving, ready');
}, 300_000);
