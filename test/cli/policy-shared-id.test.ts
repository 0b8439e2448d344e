// `dstack policy allow` for a file whose id another application has too.
import { spawnSync } from 'node:child_process';
import { mkdirSync, rmSync } from 'node:fs';
import { expect, it, onTestFinished, vi } from 'vitest';
import { allow, revoke } from '../../src/cli/policy/command.js';
import { DIGEST, newRoot, project } from '../support/cli/project.js';
import { policyCommand } from '../support/policy-database.js';
import { postgres } from '../support/postgres.js';

const appId = 'a1'.repeat(20);
const options = { rootCa: newRoot(), osImage: ['cd'.repeat(32)], force: true, appId };

async function site() {
  const p = await project({ 'policy.json': '{}' });
  /** Each line of standard error, with the policy as it was then. */
  const said: [line: string, policy: string][] = [];
  const spy = vi.spyOn(process.stderr, 'write');
  spy.mockImplementation((line) => said.push([String(line), p.read('policy.json')]) > 0);
  onTestFinished(() => spy.mockRestore());
  const policy = { policy: p.at('policy.json'), json: false };
  return {
    ...p,
    policy,
    async describe(folder: string, service: string, image = service): Promise<string> {
      mkdirSync(p.at(folder), { recursive: true });
      p.write(`${folder}/compose.yaml`, `services: {${service}: {image: '${image}${DIGEST}'}}`);
      await p.init(options, `${folder}/compose.yaml`);
      return p.at(`${folder}/app-compose.json`);
    },
    /** Returns what was said before the policy changed. */
    async allow(file: string, more: object = {}): Promise<string[]> {
      const before = p.read('policy.json');
      await allow(file, { ...policy, ...more });
      return said.splice(0).flatMap(([line, then]) => (then === before ? [line] : []));
    },
    versions: (): number => JSON.parse(p.read('policy.json')).apps[appId].composeHashes.length,
  };
}

it('warns once of a second application under an id, before any copy of the policy has it', async () => {
  const s = await site();
  expect(await s.allow(await s.describe('pay', 'pay'))).toEqual([]);
  const mail = await s.describe('mail', 'mail');
  s.write('copy.json', s.read('policy.json'));
  expect(await s.allow(mail, { copy: [s.at('copy.json')] })).toEqual([
    expect.stringMatching(/^Warning: mail .* and pay .* have one application id.*--new-id/),
  ]);
  // A released pipeline looks the same if it renames everything beside its previous checkout.
  expect(s.versions()).toBe(2);
  expect(await s.allow(mail, { appId })).toEqual([]);
});

it('warns of two applications that share an id already, and lets each be upgraded', async () => {
  const s = await site();
  const [pay, mail] = [await s.describe('pay', 'pay'), await s.describe('mail', 'mail')];
  const warning = [expect.stringMatching(/^Warning: .* have one application id/)];
  expect(await s.allow(pay)).toEqual(warning);
  await s.allow(mail, { appId });
  expect(await s.allow(mail)).toEqual(warning);
  expect([await s.allow(await s.describe('mail', 'mail', 'mail:2')), s.versions()]).toEqual([warning, 3]);
});

it('warns where a name is left too', async () => {
  const s = await site();
  await s.allow(await s.describe('1', 'hello'));
  expect(await s.allow(await s.describe('2', 'web', 'hello:2'))).toEqual([expect.stringMatching(/^Warning: web /)]);
});

it('says first whose keys a version gets, where no file shows the others', async () => {
  const s = await site();
  const note = [expect.stringMatching(/^Note: mail is taken for an upgrade of application a1/)];
  await s.allow(await s.describe('pay', 'pay'));
  s.write('pay/app-compose.json', 'damaged');
  const mail = await s.describe('mail', 'mail');
  expect([await s.allow(mail), await s.allow(mail)]).toEqual([note, []]);
  rmSync(s.at('pay'), { recursive: true });
  await revoke(undefined, { ...s.policy, appId });
  expect([await s.allow(mail), s.versions()]).toEqual([note, 1]);
});

it("waits for no named pipe in a neighbour's folder", async () => {
  const s = await site();
  await s.describe('pay', 'pay');
  rmSync(s.at('pay/expect.json'));
  mkdirSync(s.at('pipe'));
  expect(spawnSync('mkfifo', [s.at('pay/expect.json'), s.at('pipe/app-compose.json')]).status).toBe(0);
  expect([await s.allow(await s.describe('mail', 'mail')), s.versions()]).toEqual([[], 1]);
});

it('warns of a second application in a database', { timeout: 120_000 }, async (context) => {
  const [server, s] = [await postgres(context), await site()];
  await s.allow(await s.describe('pay', 'pay'));
  await s.describe('mail', 'mail');
  const policy = (words: string) => policyCommand(`${words} --policy ${server.url()}`, { cwd: s.folder });
  await policy('import policy.json');
  expect(await policy('allow mail/app-compose.json')).toContain('have one application id');
});
