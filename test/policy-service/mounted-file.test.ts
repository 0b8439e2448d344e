import { spawn, spawnSync } from 'node:child_process';
import * as fs from 'node:fs';
import { join } from 'node:path';
import { createInterface } from 'node:readline';
import { request } from 'undici';
import { expect, it, onTestFinished, type TestContext } from 'vitest';
import { revoke } from '../../src/cli/policy/command.ts';
import { NOBODY } from '../../src/kms/policy/webhook/webhook-generation.ts';
import { DSTACK } from '../support/kms-process.ts';
import { Replica, STANDALONE } from '../support/kms/replica.ts';
import { scratch } from '../support/native/addon.ts';
import { serving, withApp } from '../support/served-policy.ts';

const SOUND = JSON.stringify(withApp({}));
const REPLACED = 'is mounted alone, and was replaced';
const SETTLED = { timeout: 30_000, interval: 100 };

/** The words that run `dstack` where `source` is mounted at `place`, as in a container. */
function mounting({ skip }: TestContext, source: string, place: string, then = ':'): [string, ...string[]] {
  const isMissing = spawnSync('unshare', ['-rm', 'true']).status !== 0;
  skip(isMissing && process.env['REQUIRE_DEVICES'] !== '1', 'needs a mount namespace');
  const script = `mount --bind "$0" "$1" && ${then} && shift && exec "$@"`;
  return ['unshare', '-rm', 'sh', '-c', script, source, place, ...DSTACK];
}

/** The folders have a space, which the kernel escapes in its list of mounts. */
async function twoSides() {
  const folder = await scratch();
  const [outside = '', inside = ''] = ['on host', 'in container'].map((name) => {
    fs.mkdirSync(join(folder, name));
    fs.writeFileSync(join(folder, name, 'policy.json'), SOUND);
    return join(folder, name, 'policy.json');
  });
  return { outside, inside };
}

async function service([program, ...words]: [string, ...string[]], policy: string) {
  const child = spawn(program, [...words, 'policy', 'serve', '--policy', policy, '--listen', '127.0.0.1:0']);
  onTestFinished(() => void child.kill('SIGKILL'));
  const log: { readonly url?: string; readonly error?: string }[] = [];
  createInterface(child.stderr).on('line', (line) => log.push(line.startsWith('{') ? JSON.parse(line) : {}));
  await expect.poll(() => log.some(({ url }) => url), SETTLED).toBe(true);
  const url = String(log.find((line) => line.url)?.url);
  const ask = async (path: string, body?: object): Promise<string> =>
    (await request(url + path, body && { method: 'POST', body: JSON.stringify(body) })).body.text();
  return { ask, log };
}

const revokeIn = (policy: string): Promise<unknown> => revoke(undefined, { policy, json: true, appId: NOBODY.appId });

it.for<[string, (path: string) => unknown]>([
  ['replaced', () => undefined],
  ['replaced while another link keeps it', (path) => fs.linkSync(path, `${path}.link`)],
  [
    'renamed, as by an editor that keeps a backup',
    (path) => {
      fs.renameSync(path, `${path}~`);
      fs.writeFileSync(path, SOUND);
    },
  ],
])('the service shows that a file which is mounted alone was %s', { timeout: 60_000 }, async ([, first], context) => {
  const { outside, inside } = await twoSides();
  const { ask, log } = await service(mounting(context, outside, inside), inside);
  fs.writeFileSync(outside, `${SOUND}\n`);
  expect(await ask('/health')).toContain('"status":"ok"');
  first(outside);
  await revokeIn(outside);
  expect(await ask('/health')).toContain('"concerns":["stale","unreadable"]');
  expect(await ask('/file/app', NOBODY)).not.toContain('"allowed"');
  expect(Number(/^dstack_kms_policy_unusable_seconds (.*)/m.exec(await ask('/metrics'))?.[1])).toBeGreaterThan(0);
  await expect.poll(() => log.map(({ error }) => error).join(), SETTLED).toContain(REPLACED);
});

it('a revocation reaches the service through a mounted folder', { timeout: 60_000 }, async (context) => {
  const { outside, inside } = await twoSides();
  const { ask } = await service(mounting(context, join(outside, '..'), join(inside, '..')), inside);
  await revokeIn(outside);
  expect(await ask('/file/app', NOBODY)).toContain('"denied"');
  expect(await ask('/health')).toContain('"status":"ok"');
});

it.for([['list'], ['serve', '--listen', '127.0.0.1:0']])(
  'dstack policy %s refuses a file that was replaced before it looked',
  { timeout: 60_000 },
  async (command, context) => {
    const { outside, inside } = await twoSides();
    const [program, ...words] = mounting(context, outside, inside, 'cp "$0" "$0.new" && mv "$0.new" "$0"');
    const ended = spawnSync(program, [...words, 'policy', ...command, '--policy', inside], { timeout: 30_000 });
    expect([ended.status, String(ended.stderr)]).toEqual([2, expect.stringContaining(REPLACED)]);
  },
);

it('a KMS stops at such a file', { timeout: 120_000 }, async (context) => {
  const { outside, inside } = await twoSides();
  fs.writeFileSync(outside, '{}');
  const core = { ...STANDALONE, auth_api: { type: 'file', file: { path: inside } } };
  const kms = new Replica({ core });
  await kms.spawn({ program: mounting(context, outside, inside) });
  const said = async (): Promise<string> => (await kms.complaints()).join('\n');
  await expect.poll(said, SETTLED).not.toMatch(/policy|root keys/);
  fs.writeFileSync(`${outside}.new`, '{}');
  fs.renameSync(`${outside}.new`, outside);
  await expect.poll(said, SETTLED).toMatch(new RegExp(`^failed .*${REPLACED}`, 'm'));
});

it('follows the swaps of a ConfigMap, which delete the earlier file', async () => {
  const folder = await scratch();
  const swap = (to: number, text: string): void => {
    fs.mkdirSync(join(folder, `..${to}`));
    fs.writeFileSync(join(folder, `..${to}/policy.json`), text);
    fs.symlinkSync(`..${to}`, join(folder, '..new'));
    fs.renameSync(join(folder, '..new'), join(folder, '..data'));
    fs.rmSync(join(folder, `..${to - 1}`), { recursive: true, force: true });
  };
  swap(0, SOUND);
  fs.symlinkSync('..data/policy.json', join(folder, 'policy.json'));
  const { ask } = await serving(SOUND, { policy: join(folder, 'policy.json') });
  for (const to of [1, 2, 3, 4]) {
    swap(to, to % 2 === 0 ? SOUND : '{}');
    expect(await ask('/file/app', NOBODY)).toContain(to % 2 === 0 ? '"allowed"' : '"denied"');
    expect(await ask('/health')).toContain('"status":"ok"');
  }
});

// The name of an open file below /dev/fd has no entry among the mounts, so only its link count can tell anything.
it.for([
  ['never counted any', true, '"status":"ok"'],
  ['has lost its last', false, '"stale"'],
] as const)('judges a file without links that %s', async ([, isUnlinkedFirst, status], { skip }) => {
  skip(process.platform !== 'linux', 'needs the /dev/fd of Linux');
  const { outside } = await twoSides();
  const fd = fs.openSync(outside, 'r');
  onTestFinished(() => fs.closeSync(fd));
  if (isUnlinkedFirst) fs.rmSync(outside);
  const { ask, policy } = await serving(SOUND, { policy: `/dev/fd/${fd}` });
  fs.rmSync(outside, { force: true });
  fs.appendFileSync(policy, '\n');
  expect(fs.statSync(policy).nlink).toBe(0);
  expect(await ask('/health')).toContain(status);
});
