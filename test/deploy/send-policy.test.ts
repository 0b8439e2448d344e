import { spawn, spawnSync } from 'node:child_process';
import { once } from 'node:events';
import * as fs from 'node:fs';
import { delimiter, join } from 'node:path';
import { fileURLToPath } from 'node:url';
import { expect, it, vi } from 'vitest';
import { revoke } from '../../src/cli/policy/command.js';
import { withEditLock } from '../../src/cli/policy/edit-lock.js';
import { renumber } from '../../src/cli/policy/renumber.js';
import { NOBODY } from '../../src/kms/policy/webhook/webhook-generation.js';
import { DSTACK } from '../support/bin/command.js';
import { scratch } from '../support/native/addon.js';
import { blocksOf, examplesOf, patternOf } from '../support/page.js';
import { serving, withApp } from '../support/served-policy.js';

const root = fileURLToPath(new URL('../../', import.meta.url));
const [EDIT, SEND] = blocksOf('docs/guides/policy-service.md', 'Change the policy', 'Mistakes in the file').flatMap(
  examplesOf,
);
const CONFLICT = '{\n<<<<<<< HEAD\n"chainId": 1\n=======\n"chainId": 2\n>>>>>>> pipeline\n}\n';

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
    CLONE: root,
  };
  const run = (command = '', more = {}) =>
    spawnSync('sh', ['-c', command], { cwd: root, env: { ...env, ...more }, encoding: 'utf8' });
  /** Starts the sending of the guide, and resolves to its exit status. */
  const start = async (more = {}): Promise<unknown> => {
    const child = spawn('sh', ['-c', SEND?.command ?? ''], { cwd: root, env: { ...env, ...more }, stdio: 'ignore' });
    return (await once(child, 'close'))[0];
  };
  /** As after an earlier sending. */
  const record = (): void => {
    const [sum] = run('printf %s policy.example.com:policy-service/policy/policy.json | cksum').stdout.split(' ');
    fs.copyFileSync(copy, `${master}.sent-${sum}`);
  };
  /** Puts shell commands before each call of a program of this machine. */
  const before = (name: string, text: string): void => program(name, `${text}\nPATH=\${PATH#*:} exec ${name} "$@"`);
  const isAllowed = async (): Promise<boolean> => (await ask('/file/app', NOBODY)).includes('"allowed"');
  const editMaster = (): void => fs.writeFileSync(master, JSON.stringify(withApp({}, { chainId: 7 })));
  return { at, master, copy, program, before, run, start, record, isAllowed, editMaster };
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
});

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
  ['an edit between its connections', 'case $3 in *mv*) echo >>policy-service/policy/policy.json; esac'],
  ['a transfer that breaks off', 'case $3 in *mv*) head -c 9 | sh -c "$3"; exit; esac'],
  ['a connection that fails for the check', 'case $3 in *--json*) exit 255; esac'],
  ['a host that gives no answer', 'exit 255'],
])('replaces nothing after %s', async (_, BEFORE) => {
  const { copy, run, record, editMaster } = await site();
  record();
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

it('of simultaneous sendings, one succeeds and the others are refused', async () => {
  const { at, copy, before, start, record } = await site();
  record();
  const senders = [1, 2, 3];
  for (const chainId of senders) {
    fs.cpSync(at("owner's home"), at(`home-${chainId}`), { recursive: true });
    fs.writeFileSync(at(`home-${chainId}/policy.json`), JSON.stringify(withApp({}, { chainId })));
  }
  // All begin their last connection together. Without a lock, all would compare before the first one renames.
  const BEFORE = `case $3 in *mv*) echo >>arrived; until [ $(wc -l <arrived) -eq 3 ]; do sleep 0.01; done; esac`;
  before('mv', 'sleep 0.5');
  const statuses = await Promise.all(senders.map((sender) => start({ HOME: at(`home-${sender}`), BEFORE })));
  const { chainId: winner } = JSON.parse(fs.readFileSync(copy, 'utf8'));
  expect(statuses).toContain(0);
  expect(statuses).toEqual(senders.map((sender) => (sender === winner ? 0 : 1)));
  expect(fs.readdirSync(join(copy, '..'))).toEqual(['policy.json']);
});

it('a slow sending does not undo a later one from the same folder', async () => {
  const { run, record, isAllowed } = await site();
  record();
  const BEFORE = `[ -e overtaken ] || (: >overtaken; BEFORE=; cd "$ROOT"; ${EDIT?.command}; ${SEND?.command}) >&2`;
  expect(run(SEND?.command, { BEFORE, ROOT: root }).status).toBe(1);
  expect(await isAllowed()).toBe(false);
});

it('waits for an edit at the service, and does not undo it', async () => {
  const { at, copy, before, start, record, editMaster } = await site();
  record();
  editMaster();
  before('sleep', ': >"$SERVER/waiting"');
  const { sending } = await withEditLock(copy, async () => {
    const started = start();
    await vi.waitUntil(() => fs.existsSync(at('server/waiting')), 60_000);
    fs.writeFileSync(copy, '{}');
    return { sending: started };
  });
  expect(await sending).toBe(1);
  expect(fs.readFileSync(copy, 'utf8')).toBe('{}');
});

it.each(['sending', 'edit'])('a sender that is killed under the lock does not hold up the next %s', async (next) => {
  const { at, master, copy, program, run, record, isAllowed } = await site();
  record();
  await revoke(undefined, { policy: master, json: true, appId: NOBODY.appId });
  program('mv', 'kill -KILL $PPID');
  expect(run(SEND?.command).status).toBe(1);
  expect(fs.existsSync(`${copy}.lock`)).toBe(true);
  fs.rmSync(at('bin/mv'));

  if (next === 'sending') expect(run(SEND?.command).status).toBe(0);
  else await revoke(undefined, { policy: copy, json: true, appId: NOBODY.appId });
  expect(await isAllowed()).toBe(false);
  expect(fs.readdirSync(join(copy, '..')).join()).not.toContain('.lock');
});

it.each([
  ['conflict markers', CONFLICT, 'The master is not valid JSON, line 2'],
  ['an unknown field in an entry', JSON.stringify(withApp({ later: 1 })), 'Unrecognized key: "later"'],
  ['what only the service takes for a mistake', '{"sevSnpTcbRequirements":null}', 'null restricts nothing'],
])('refuses a master with %s', async (_, text, cause) => {
  const { master, copy, run, record } = await site();
  record();
  fs.writeFileSync(master, text);
  expect(run(SEND?.command)).toMatchObject({ status: 1, stdout: '', stderr: expect.stringContaining(cause) });
  expect(JSON.parse(fs.readFileSync(copy, 'utf8'))).toEqual(withApp({}));
  expect(fs.readdirSync(join(copy, '..'))).toEqual(['policy.json']);
});

it.each(['{"later":1}', '{"kms":1}'])('reports no success for %s, even if the copy equals it', async (text) => {
  const { master, copy, run } = await site();
  for (const path of [master, copy]) fs.writeFileSync(path, text);
  expect(run(SEND?.command)).toMatchObject({ status: 1, stderr: expect.stringContaining('is refused by') });
});

it('mends a broken copy, and does not claim that the policy is in force', async () => {
  const { copy, run, record } = await site();
  fs.writeFileSync(copy, CONFLICT);
  record();
  expect(run(SEND?.command)).toMatchObject({ status: 0, stderr: expect.stringContaining('in force was not checked') });
  expect(JSON.parse(fs.readFileSync(copy, 'utf8'))).toEqual(withApp({}));
});

it('sends a revocation despite a mistake that the copy has already, and fails for that mistake', async () => {
  const { master, copy, run, record, isAllowed } = await site();
  fs.writeFileSync(copy, JSON.stringify(withApp({ composeHashes: [NOBODY.composeHash, 'aa'] })));
  record();
  fs.writeFileSync(master, JSON.stringify(withApp({ composeHashes: ['aa'] })));
  expect(run(SEND?.command)).toMatchObject({ status: 1, stderr: expect.stringContaining('must be hex of 32 bytes') });
  expect(await isAllowed()).toBe(false);
});

it("checks on the workstation if the service's machine cannot, and says so", async () => {
  const { master, run, record } = await site();
  record();
  fs.writeFileSync(master, CONFLICT);
  const { status, stderr } = run(SEND?.command, { BEFORE: 'NODE=false' });
  expect(status).toBe(1);
  expect(stderr).toMatch(/the machine of policy.example.com.* has no program that can check.*is not valid JSON/s);
});

it('sends nothing without any dstack command', async () => {
  const { at, copy, run, record, editMaster } = await site();
  record();
  fs.copyFileSync(join(root, 'deploy/policy/send-policy'), at('server/policy-service/send-policy'));
  const before = fs.readFileSync(copy);
  editMaster();
  const command = SEND?.command.replace('"$CLONE"/deploy/policy', '"$SERVER"/policy-service');
  const refusal = { status: 1, stderr: expect.stringContaining('cannot be checked, so nothing was sent') };
  expect(run(command, { NODE: 'false' })).toMatchObject(refusal);
  expect(fs.readFileSync(copy)).toEqual(before);
});

it('with revisions, no advice leads back to older content', async () => {
  const { master, copy, run, isAllowed } = await site();
  const send = () => run(SEND?.command);
  send();
  await renumber({ policy: master, json: true });
  expect(send().status).toBe(0);
  const snapshot = fs.readFileSync(master);
  run(EDIT?.command);
  expect([send().status, await isAllowed()]).toEqual([0, false]);
  const newest = fs.readFileSync(master, 'utf8');

  fs.writeFileSync(copy, snapshot);
  expect(send()).toMatchObject({ status: 0, stderr: expect.stringContaining('has gone back from revision 2 to 1') });
  fs.writeFileSync(master, snapshot);
  expect(send()).toMatchObject({ status: 1, stderr: expect.stringContaining('lacks revision 2') });
  fs.writeFileSync(master, JSON.stringify({ ...JSON.parse(newest), chainId: 7 }));
  const { status, stderr } = send();
  expect([status, fs.readFileSync(copy, 'utf8')]).toEqual([1, newest]);
  expect(run(stderr.trim().split('\n').at(-1)).status).toBe(0);
  expect([send().status, await isAllowed()]).toEqual([0, false]);
});

it('loses no revision that it has sent, when master and copy both go back or the master is emptied', async () => {
  const { master, copy, run, isAllowed } = await site();
  const send = () => run(SEND?.command);
  send();
  await renumber({ policy: master, json: true });
  send();
  const snapshot = fs.readFileSync(master);
  run(EDIT?.command);
  send();
  const newest = fs.readFileSync(master, 'utf8');
  for (const file of [master, copy]) fs.writeFileSync(file, snapshot);
  const { status, stderr } = send();
  expect([status, stderr]).toEqual([1, expect.stringContaining('lacks revision 2')]);
  run(stderr.trim().split('\n').at(-1));
  expect([send().status, fs.readFileSync(copy, 'utf8'), await isAllowed()]).toEqual([0, newest, false]);

  fs.writeFileSync(master, '{}');
  expect(send().status).toBe(0);
  fs.writeFileSync(master, snapshot);
  expect(send().stderr).toContain('lacks revision 2');
  for (const digit of '12') run(`dstack policy allow --os-image ${digit.repeat(64)} --policy ~/policy.json`);
  expect(send(), 'edits have raised the old master to 3').toMatchObject({
    status: 1,
    stderr: expect.stringContaining('does not descend from revision 2'),
  });
});

it('undoes no revocation that was made in a restored copy', async () => {
  const { master, copy, run, isAllowed } = await site();
  const send = () => run(SEND?.command);
  send();
  await renumber({ policy: master, json: true });
  send();
  const snapshot = fs.readFileSync(copy);
  await renumber({ policy: master, json: true, after: 5 });
  send();
  fs.writeFileSync(copy, snapshot);
  await revoke(undefined, { policy: copy, json: true, appId: NOBODY.appId });
  expect(send()).toMatchObject({ status: 1, stderr: expect.stringContaining('only the revocations') });
  expect(await isAllowed()).toBe(false);
});

it('after an edit at the service, its advice leads to a file that the service and its KMSs accept', async () => {
  const { master, copy, run, isAllowed } = await site();
  const send = () => run(SEND?.command);
  send();
  await renumber({ policy: master, json: true });
  send();
  run(`dstack policy allow --os-image ${'1'.repeat(64)} --policy ~/policy.json`);
  for (const policy of [copy, master]) await revoke(undefined, { policy, json: true, appId: NOBODY.appId });
  expect(await isAllowed()).toBe(false);
  for (const advice of ['mv --', 'renumber --after 2']) {
    const command = send().stderr.trim().split('\n').at(-1);
    expect([command, run(command).status]).toEqual([expect.stringContaining(advice), 0]);
  }
  run(`dstack policy allow --app-id $APP --compose-hash ${NOBODY.composeHash} --policy ~/policy.json`);
  expect([send().status, await isAllowed()]).toEqual([0, true]);
});

it('a hand edit on an unsent revision is sent only with a number of its own', async () => {
  const { master, run, isAllowed } = await site();
  const send = () => run(SEND?.command);
  send();
  await renumber({ policy: master, json: true });
  fs.writeFileSync(master, JSON.stringify({ ...JSON.parse(fs.readFileSync(master, 'utf8')), chainId: 7 }));
  expect(send()).toMatchObject({
    status: 1,
    stderr: expect.stringContaining('edited by hand. Run `dstack policy renumber`'),
  });
  await renumber({ policy: master, json: true });
  expect([send().status, await isAllowed()]).toEqual([0, true]);
  run(EDIT?.command);
  expect([send().status, await isAllowed()]).toEqual([0, false]);
});
