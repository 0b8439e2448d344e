import { spawnSync } from 'node:child_process';
import { once } from 'node:events';
import { type AddressInfo, createServer } from 'node:net';
import { cpSync, existsSync, mkdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { createHash } from 'node:crypto';
import { join } from 'node:path';
import { describe, expect, it, onTestFinished, vi } from 'vitest';
import { lastReleases } from '../../../src/kms/audit/read-log.ts';
import { readSegment } from '../../../src/kms/audit/segment.ts';
import { verifyLog } from '../../../src/kms/audit/verify-log.ts';
import { dstack } from '../../support/bin/run-dstack.ts';
import {
  attestedClient,
  clock,
  configOf,
  createWorkspace,
  IMAGE,
  machineOf,
  testApp,
  type Workspace,
} from '../../support/development-kms.ts';
import { DSTACK, runKms } from '../../support/kms-process.ts';
import { Replica } from '../../support/kms/replica.ts';
import { portOf } from '../../support/recorded-kms.ts';
import { TlsClient } from '../../support/tls-client.ts';
import { createRootedKms, makeFirstRoot } from '../../support/kms/first-root.ts';

vi.setConfig({ testTimeout: 60_000 });

const caller = testApp('caller');
const own = {
  insecure_skip_self_authorization: true,
  onboard: { address: '127.0.0.1', port: 0, auto_bootstrap_domain: 'localhost' },
};

/** Files of a KMS whose policy lists the caller. */
function workspaceOfCaller(): Workspace {
  const workspace = createWorkspace();
  onTestFinished(() => rmSync(workspace.directory, { recursive: true, force: true }));
  const apps = {
    [caller.appId.toString('hex')]: { composeHashes: [caller.composeHash.toString('hex')], allowAnyDevice: true },
  };
  writeFileSync(workspace.policyFile, JSON.stringify({ osImages: [IMAGE.toString('hex')], apps }));
  return workspace;
}

async function start(
  workspace: Workspace,
  core: Record<string, unknown> = {},
): Promise<{ port: number; stop(): Promise<void> }> {
  const app = createRootedKms(configOf(workspace, { ...own, ...core }), { clock });
  await app.start();
  const stop = (): Promise<void> => app.stop(500);
  onTestFinished(stop);
  return { port: portOf(app), stop };
}

const verify = (directory: string) => verifyLog({ directory, root: null, checkpoints: [], isPartial: false });

it('who got which key is in the log beside the key directory, and `dstack audit` reads it', async () => {
  const workspace = workspaceOfCaller();
  const { port, stop } = await start(workspace);
  const client = await attestedClient(port, machineOf(caller));
  expect((await client.call('GetAppKey')).status).toBe(200);
  expect((await client.call('GetKey', { name: 'of my own' })).status).toBe(200);
  expect((await client.call('GetKmsKey')).status).toBe(403);
  client.close();
  const directory = join(workspace.keys, 'audit');
  const [first, second, ...more] = await lastReleases(directory, 10);
  expect(more).toEqual([]);
  expect(first).toMatchObject({
    release: 'GetAppKey',
    peer: expect.stringMatching(/^tcp:/),
    appId: caller.appId.toString('hex'),
    composeHash: caller.composeHash.toString('hex'),
    osImageHash: IMAGE.toString('hex'),
    imageChecked: true,
    tcbStatus: 'UpToDate',
    policy: createHash('sha256').update(readFileSync(workspace.policyFile)).digest('hex'),
    evidence: expect.stringMatching(/^[0-9a-f]{64}$/),
  });
  expect(second).toMatchObject({ release: 'GetKey', key: expect.stringMatching(/^[0-9a-f]{64}$/), keyVersion: 1 });

  const meta = (await new TlsClient(port).call('GetMeta')).json();
  await stop();
  const file = join(workspace.directory, 'meta.json');
  writeFileSync(file, JSON.stringify(meta));
  const root = String(meta['k256_pubkey']);
  const whole = await dstack(['audit', 'verify', directory, '--checkpoint', file, '--root', root, '--json']);
  expect([whole.status, JSON.parse(whole.stdout.toString())]).toMatchObject([0, { whole: true, releases: 2, root }]);
  const exported = await dstack(['audit', 'export', directory, '--app-id', caller.appId.toString('hex')]);
  expect(
    exported.stdout
      .toString()
      .trimEnd()
      .split('\n')
      .map((line) => JSON.parse(line) as unknown),
  ).toEqual([first, second]);
  const tail = await dstack(['audit', 'tail', directory, '-n', '1']);
  expect(tail.stdout.toString()).toMatch(/^\S+ {2}GetKey .*\n$/);
  expect((await dstack(['audit', 'verify', workspace.directory])).status).toBe(2);
});

it('no record, no key: the rest goes on, and so do releases once the log can be written', async () => {
  const workspace = workspaceOfCaller();
  const blocked = join(workspace.directory, 'not-a-folder');
  writeFileSync(blocked, '');
  const { port } = await start(workspace, { audit: { directory: join(blocked, 'audit') } });
  const client = await attestedClient(port, machineOf(caller));
  onTestFinished(() => client.close());
  for (const method of ['GetAppKey', 'GetKey'])
    expect((await client.call(method, method === 'GetKey' ? { name: 'n' } : {})).json()).toMatchObject({
      code: 'NOT_READY',
      error: 'the audit log cannot be written, and nothing is released without a record',
    });
  expect((await client.get('/health')).status).toBe(200);
  expect((await client.call('GetMeta')).json()).toMatchObject({ k256_pubkey: expect.any(String) });
  expect((await client.call('GetTempCaCert')).status).toBe(200);
  expect((await client.get('/metrics')).body.toString()).toContain('\ndstack_kms_audit_writable 0\n');

  rmSync(blocked);
  mkdirSync(blocked);
  await vi.waitFor(async () => expect((await client.call('GetAppKey')).status).toBe(200), {
    timeout: 10_000,
    interval: 100,
  });
  expect(await verify(join(blocked, 'audit'))).toMatchObject({ problems: [], releases: 1 });
});

it.for(['with', 'without'])(
  'a read-only key directory %s an audit folder gives applications nothing, until the log has another folder',
  async (folder, { task, skip }) => {
    task.meta.exercises = 'a key directory that is read-only';
    const missing = spawnSync('unshare', ['--mount', 'mount', '--make-rprivate', '/']).status !== 0;
    if (missing && process.env['REQUIRE_DEVICES'] === '1') throw new Error('needs root');
    skip(missing, 'needs root');
    const workspace = workspaceOfCaller();
    await (await start(workspace)).stop();
    const { keys } = workspace;
    expect(existsSync(join(keys, 'audit'))).toBe(true);
    if (folder === 'without') rmSync(join(keys, 'audit'), { recursive: true });
    const readOnly = 'mount --bind "$0" "$0" && mount -o remount,bind,ro "$0" && exec "$@"';
    const answerWith = async (core: object): Promise<object> => {
      const kms = await new Replica({ workspace, core: { ...own, ...core } }).spawn({
        program: ['unshare', '--mount', 'bash', '-c', readOnly, keys, ...DSTACK],
      });
      const client = await attestedClient(kms.port ?? 0, machineOf(caller));
      const answer = (await client.call('GetAppKey').finally(() => client.close())).json();
      await kms.kill('SIGKILL');
      return answer;
    };
    expect(await answerWith({})).toEqual({
      code: 'NOT_READY',
      error: expect.stringContaining('audit log cannot be written'),
    });
    expect(await answerWith({ audit: { directory: join(workspace.directory, 'log') } })).toHaveProperty('k256_key');
  },
);

it('records that go to the log of the process are there whatever its level', async () => {
  const workspace = workspaceOfCaller();
  const taken = createServer().listen(0, '127.0.0.1');
  onTestFinished(() => void taken.close());
  await once(taken, 'listening');
  const { port } = taken.address() as AddressInfo;
  const config = join(workspace.directory, 'config.json');
  const core = { ...workspace.core, ...own, audit: { insecure_no_disk: true } };
  writeFileSync(config, JSON.stringify({ rpc: { address: '127.0.0.1', port }, core }));
  await makeFirstRoot(configOf(workspace, own));
  // It has opened its log when it finds the port taken, and ends.
  const { status, log } = await runKms(['--config', config, '--log-level', 'error'], workspace.directory);
  expect(status).toBe(1);
  expect(log.filter(({ msg }) => msg === 'audit')).not.toEqual([]);
});

it('a KMS without a disk for the log has the same records in the log of its process', async () => {
  const workspace = workspaceOfCaller();
  const records: string[] = [];
  const log = {
    info: (fields: { readonly record?: string }) => void (fields.record !== undefined && records.push(fields.record)),
    warn: () => undefined,
    error: () => undefined,
  };
  const app = createRootedKms(configOf(workspace, { ...own, audit: { insecure_no_disk: true } }), { clock, log });
  onTestFinished(() => app.stop(500));
  await app.start();
  const client = await attestedClient(portOf(app), machineOf(caller));
  expect((await client.call('GetAppKey')).status).toBe(200);
  client.close();
  const { segment, leftover } = readSegment(Buffer.from(`${records.join('\n')}\n`));
  expect([segment?.end.count, leftover]).toEqual([records.length, 0]);
  expect(records.at(-1)).toContain('"release":"GetAppKey"');
  expect(existsSync(join(workspace.keys, 'audit'))).toBe(false);
});

it('a KMS watches the log of another, and shows how far it had got', async () => {
  const workspace = workspaceOfCaller();
  const first = await start(workspace);
  const copy = join(workspace.directory, 'replica');
  cpSync(workspace.keys, copy, { recursive: true, filter: (path) => !/audit|\.lock/.test(path) });
  const shown = (await new TlsClient(first.port).call('GetMeta')).json()['audit_checkpoint'];
  const replica = await start(workspace, { cert_dir: copy, audit: { peers: [`https://localhost:${first.port}`] } });
  const client = new TlsClient(replica.port);
  onTestFinished(() => client.close());
  await vi.waitFor(
    async () => expect((await client.call('GetMeta')).json()['peer_audit_checkpoints']).toEqual([shown]),
    30_000,
  );
  await vi.waitFor(
    () => expect(readFileSync(join(copy, 'audit/peers.json'), 'utf8')).toContain('"peer_audit_checkpoints"'),
    30_000,
  );
});

describe('a KMS killed by SIGKILL under load', () => {
  it('has recorded every key that it answered with, and goes on with the same log', async () => {
    const workspace = workspaceOfCaller();
    let answers = 0;
    for (const patience of [20, 60, 130]) {
      const kms = await new Replica({ workspace, core: own }).spawn();
      const port = kms.port ?? 0;
      const clients = await Promise.all(Array.from({ length: 8 }, () => attestedClient(port, machineOf(caller))));
      const enough = answers + patience;
      await Promise.all(
        clients.map(async (client) => {
          for (;;) {
            const status = await client.call('GetAppKey').then(
              (answer) => answer.status,
              () => null,
            );
            if (status === null) return client.close();
            expect(status).toBe(200);
            if (++answers === enough) void kms.kill('SIGKILL');
          }
        }),
      );
      const { problems, releases } = await verify(join(workspace.keys, 'audit'));
      expect(problems).toEqual([]);
      expect(releases).toBeGreaterThanOrEqual(answers);
      // Calls in flight may have been recorded without an answer.
      expect(releases).toBeLessThanOrEqual(answers + 24);
    }
  });
});
