// `dstack policy allow` for a file whose id another application has too.
import { spawnSync } from 'node:child_process';
import { mkdirSync, rmSync } from 'node:fs';
import { expect, it, onTestFinished, vi } from 'vitest';
import { allow, revoke } from '../../src/cli/policy/command.ts';
import { DIGEST, newRoot, project } from '../support/cli/project.ts';
import { policyCommand } from '../support/policy-database.ts';
import { postgres } from '../support/postgres.ts';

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

const SHARED = {
  code: 'REFUSED',
  message: expect.stringMatching(/have one application id.*--new-id.*add --app-id a1/),
};

it('allows a second application under an id only with --app-id', async () => {
  const s = await site();
  expect(await s.allow(await s.describe('pay', 'pay'))).toEqual([]);
  const mail = await s.describe('mail', 'mail');
  s.write('copy.json', s.read('policy.json'));
  await expect(s.allow(mail, { copy: [s.at('copy.json')] })).rejects.toMatchObject(SHARED);
  expect([s.versions(), s.read('copy.json')]).toEqual([1, s.read('policy.json')]);
  expect([await s.allow(mail, { appId }), await s.allow(mail), s.versions()]).toEqual([[], [], 2]);
});

it('asks for the first of two applications too, and where a name is left', async () => {
  const s = await site();
  const [hello, web] = [await s.describe('1', 'hello'), await s.describe('2', 'web', 'hello:2')];
  for (const file of [hello, web]) await expect(s.allow(file)).rejects.toMatchObject(SHARED);
  expect(s.read('policy.json')).toBe('{}');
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

it('refuses a second application in a database', { timeout: 120_000 }, async (context) => {
  const [server, s] = [await postgres(context), await site()];
  await s.allow(await s.describe('pay', 'pay'));
  await s.describe('mail', 'mail');
  const policy = (words: string, status = 0) =>
    policyCommand(`${words} --policy ${server.url()}`, { cwd: s.folder }, status);
  await policy('import policy.json');
  expect(await policy('allow mail/app-compose.json', 1)).toContain('have one application id');
});
