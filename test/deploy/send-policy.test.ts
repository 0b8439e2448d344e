import { spawnSync } from 'node:child_process';
import * as fs from 'node:fs';
import { delimiter, join } from 'node:path';
import { fileURLToPath } from 'node:url';
import { expect, it } from 'vitest';
import { revoke } from '../../src/cli/policy/command.js';
import { NOBODY } from '../../src/kms/policy/webhook/webhook-generation.js';
import { DSTACK } from '../support/bin/command.js';
import { scratch } from '../support/native/addon.js';
import { blocksOf, examplesOf, patternOf } from '../support/page.js';
import { serving, withApp } from '../support/served-policy.js';

const root = fileURLToPath(new URL('../../', import.meta.url));
const [EDIT, SEND] = blocksOf('docs/guides/policy-service.md', 'Change the policy', 'Mistakes in the file').flatMap(
  examplesOf,
);

/** A workstation and a running service. A stand-in for ssh runs its command in the service's home, after `$BEFORE`. */
async function site() {
  const folder = await scratch();
  const at = (path: string): string => join(folder, path);
  for (const name of ['bin', "owner's home", 'server/policy-service/policy'])
    fs.mkdirSync(at(name), { recursive: true });
  const program = (name: string, text: string): void =>
    fs.writeFileSync(at(`bin/${name}`), `#!/bin/sh\n${text}\n`, { mode: 0o755 });
  program('ssh', '[ "$2" = policy.example.com ] && cd "$SERVER" && eval "$BEFORE" && exec sh -c "$3"');
  program('dstack', 'exec "$NODE" "$PROGRAM" "$@"');
  const { policy: copy, ask } = await serving(withApp({}), { policy: at('server/policy-service/policy/policy.json') });
  const master = at("owner's home/policy.json");
  fs.copyFileSync(copy, master);
  const env = {
    PATH: at('bin') + delimiter + process.env['PATH'],
    HOME: at("owner's home"),
    SERVER: at('server'),
    NODE: process.execPath,
    PROGRAM: DSTACK,
    APP: NOBODY.appId,
  };
  const run = (command = '', more = {}) =>
    spawnSync('sh', ['-c', command], { cwd: root, env: { ...env, ...more }, encoding: 'utf8' });
  const isAllowed = async (): Promise<boolean> => (await ask('/file/app', NOBODY)).includes('"allowed"');
  const editMaster = (): void => fs.writeFileSync(master, JSON.stringify(withApp({}, { chainId: 7 })));
  return { at, master, copy, run, isAllowed, editMaster };
}

it('the steps of the guide put a revocation in force, and keep the mode of the copy', async () => {
  const { copy, run, isAllowed } = await site();
  fs.chmodSync(copy, 0o640);
  expect(run(SEND?.command).status).toBe(0);
  expect(run(EDIT?.command).status).toBe(0);
  expect(await isAllowed()).toBe(true);
  expect(run(SEND?.command)).toMatchObject({ status: 0, stdout: expect.stringMatching(patternOf(SEND?.output ?? '')) });
  expect(await isAllowed()).toBe(false);
  expect(fs.statSync(copy).mode & 0o777).toBe(0o640);
}, 60_000);

it.each([true, false])(
  'undoes no revocation at the service, and its advice works (sent before: %s)',
  async (isKnown) => {
    const { master, copy, run, isAllowed, editMaster } = await site();
    if (isKnown) run(SEND?.command);
    await revoke(undefined, { policy: copy, json: true, appId: NOBODY.appId });
    editMaster();
    expect(run(SEND?.command).status).toBe(1);
    const { status, stderr } = run(SEND?.command);
    expect([status, await isAllowed()]).toEqual([1, false]);
    expect(stderr).toMatch(new RegExp(`^-.*${NOBODY.composeHash}`, 'm'));

    await revoke(undefined, { policy: master, json: true, appId: NOBODY.appId });
    expect(run(stderr.trim().split('\n').at(-1)).status).toBe(0);
    expect(run(SEND?.command).status).toBe(0);
    expect(fs.readFileSync(copy, 'utf8')).toContain('"chainId"');
    expect(await isAllowed()).toBe(false);
  },
);

it('refuses an old copy of the workstation', async () => {
  const { at, master, run, isAllowed } = await site();
  run(SEND?.command);
  fs.cpSync(at("owner's home"), at('old'), { recursive: true });
  await revoke(undefined, { policy: master, json: true, appId: NOBODY.appId });
  expect(run(SEND?.command).status).toBe(0);
  expect(run(SEND?.command, { HOME: at('old') }).status).toBe(1);
  expect(await isAllowed()).toBe(false);
});

it.each([
  ['an edit between its two connections', 'case $3 in *mv*) echo >>policy-service/policy/policy.json; esac'],
  ['a transfer that breaks off', 'case $3 in *mv*) head -c 9 | sh -c "$3"; exit; esac'],
  ['a host that gives no answer', 'exit 255'],
])('replaces nothing after %s', async (_, BEFORE) => {
  const { copy, run, editMaster } = await site();
  run(SEND?.command);
  editMaster();
  expect(run(SEND?.command, { BEFORE }).status).toBe(1);
  expect(JSON.parse(fs.readFileSync(copy, 'utf8'))).toEqual(withApp({}));
  expect(fs.readdirSync(join(copy, '..'))).toEqual(['policy.json']);
});

it('writes a file of this machine, also through a link', async () => {
  const { at, copy, run, editMaster } = await site();
  fs.symlinkSync(copy, at("owner's home/link"));
  const send = (): unknown => run('deploy/policy/send-policy ~/policy.json ~/link').status;
  expect(send()).toBe(0);
  editMaster();
  expect(send()).toBe(0);
  expect(fs.readFileSync(copy, 'utf8')).toContain('"chainId"');
});
