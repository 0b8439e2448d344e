import { existsSync, mkdirSync, readdirSync, rmSync, statSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { afterEach, describe, expect, it, onTestFinished } from 'vitest';
import { htpasswdCheck } from '../../../src/kms/handlers/htpasswd.ts';
import { clock, configOf, createWorkspace, type Workspace } from '../../support/development-kms.ts';
import { callAdmin } from '../../support/kms/admin-client.ts';
import { sparePort } from '../../../src/cli/dev/free-port.ts';
import { linesOf } from '../../support/kms/audit-files.ts';
import { newDirectory } from '../../support/kms/audit-log.ts';
import { OpenapiDocument } from '../../support/openapi.ts';
import { Replica, STANDALONE } from '../../support/kms/replica.ts';
import { createRootedKms } from '../../support/kms/first-root.ts';

const stops: (() => Promise<unknown>)[] = [];
afterEach(async () => {
  await Promise.all(stops.splice(0).map((stop) => stop()));
});

/** A KMS that has just made its own root keys. @param warnings receives its warnings */
async function startKms(
  admin: Readonly<Record<string, unknown>> = {},
  {
    workspace = createWorkspace(),
    warnings = [],
    ...core
  }: { workspace?: Workspace; warnings?: string[]; image?: object } = {},
): Promise<string> {
  const note = (_fields: object, text: string): void => void warnings.push(text);
  const app = createRootedKms(
    configOf(workspace, {
      ...core,
      admin,
      auth_api: { type: 'dev' },
      onboard: { address: '127.0.0.1', port: 0, auto_bootstrap_domain: 'localhost' },
    }),
    { clock, log: { info: () => undefined, warn: note, error: note } },
  );
  stops.push(() => app.stop(500));
  await app.start();
  return join(workspace.keys, 'admin.sock');
}

describe('the socket of administrators', () => {
  it('is there without a setting, for the user of the KMS alone', async () => {
    const socket = await startKms();
    expect(statSync(socket).mode & 0o777).toBe(0o600);
    expect((await callAdmin(socket, 'GetStatus')).json()).toMatchObject({
      life: 'serving',
      version: expect.stringMatching(/^v\d/),
      ready: true,
    });
  });

  it('comes back after it was deleted', async () => {
    const socket = await startKms();
    rmSync(socket);
    await expect.poll(() => existsSync(socket), { timeout: 20_000 }).toBe(true);
    expect(statSync(socket).mode & 0o777).toBe(0o600);
    expect((await callAdmin(socket, 'GetStatus')).json()).toMatchObject({ life: 'serving' });
  });

  it('never keeps a KMS from starting', async () => {
    const workspace = createWorkspace();
    const warnings: string[] = [];
    await startKms({ socket: join(workspace.directory, 'seed', 'admin.sock') }, { workspace, warnings });
    expect(warnings).toContainEqual(expect.stringContaining('no socket for administrators'));
  });
});

/** Of "correct horse". */
const HASH = '$2y$05$MRzt7g0/Nft5xgsLnjpT1edtlFz751ln4nHWcT95wadOjd9yvmGuK';

it('ClearImageCache deletes the images it is told to, and nothing for an unknown or malformed key', async () => {
  const workspace = createWorkspace();
  const images = join(workspace.directory, 'cache', 'images');
  const [one, other] = ['ab'.repeat(32), 'cd'.repeat(32)];
  for (const name of [one, other]) mkdirSync(join(images, name), { recursive: true });
  const socket = await startKms({}, { workspace, image: { cache_dir: join(workspace.directory, 'cache') } });
  const clear = async (imageHash: string, configHash = ''): Promise<unknown> =>
    (await callAdmin(socket, 'ClearImageCache', { image_hash: imageHash, config_hash: configHash })).json();
  expect([await clear(''), await clear('ef'), await clear('', 'all')]).toEqual([null, null, null]);
  expect(await clear('..')).toMatchObject({ error: 'failed to clear image cache: invalid cache key' });
  expect(await clear('', 'x')).toMatchObject({ error: 'failed to clear measurement cache: invalid cache key' });
  expect(readdirSync(images)).toEqual([one, other]);
  await clear(one);
  expect(readdirSync(images)).toEqual([other]);
  await clear('all');
  expect(existsSync(images)).toBe(false);
});

describe('the TCP port of administrators', () => {
  const basic = (text: string): Record<string, string> => ({
    authorization: `Basic ${Buffer.from(text).toString('base64')}`,
  });

  it('asks for the token, in each of the forms that existing tools use', async () => {
    const port = await sparePort();
    await startKms({ enabled: true, port, auth_token: ' secret token of some length\n' });
    const status = async (headers: Record<string, string>): Promise<number> =>
      (await callAdmin(port, 'GetStatus', {}, headers)).status;
    expect(await status({ 'x-admin-token': 'secret token of some length' })).toBe(200);
    expect(await status({ authorization: 'Bearer secret token of some length' })).toBe(200);
    expect(await status(basic('anybody:secret token of some length'))).toBe(200);
    expect(await status(basic('secret token of some length:'))).toBe(200);

    expect(await status({})).toBe(401);
    expect(await status({ 'x-admin-token': 'a-secret-that-is-long-enough' })).toBe(401);
    expect(await status({ authorization: 'bearer secret token of some length' })).toBe(401);
    expect(await status(basic('secret token of some length:x'))).toBe(401);
    expect(await status(basic('secret token of some length'))).toBe(401);
  });

  it('takes the passwords of an htpasswd file, whose changes count at once', async () => {
    const port = await sparePort();
    const file = join(createWorkspace().directory, 'htpasswd');
    const status = async (credentials: string): Promise<number> =>
      (await callAdmin(port, 'GetStatus', {}, basic(credentials))).status;
    writeFileSync(file, `ann:${HASH}\nold:$apr1$x$y\n`);
    await startKms({ enabled: true, port, htpasswd_file: file });
    expect(await status('ann:correct horse')).toBe(200);
    expect(await status('ann:wrong')).toBe(401);
    expect(await status('bob:correct horse')).toBe(401);
    writeFileSync(file, `bob:${HASH.replace('$2y$', '$2b$')}\n`);
    expect(await status('bob:correct horse')).toBe(200);
    expect(await status('ann:correct horse')).toBe(401);
  });

  it('answers 429 for right passwords that it is too busy to check', async () => {
    const port = await sparePort();
    const file = join(createWorkspace().directory, 'htpasswd');
    writeFileSync(file, `ann:${HASH}\n`);
    await startKms({ enabled: true, port, htpasswd_file: file });
    const calls = Array.from({ length: 10 }, () => callAdmin(port, 'GetStatus', {}, basic('ann:correct horse')));
    const statuses = (await Promise.all(calls)).map(({ status }) => status);
    expect(statuses.filter((status) => status !== 429 && status !== 200)).toEqual([]);
    const check = htpasswdCheck(file);
    const results = await Promise.all(Array.from({ length: 9 }, () => check('ann', 'correct horse')));
    expect(results).toEqual([...Array<boolean>(8).fill(true), 'busy']);
  });

  it('does nothing for a page of another site, whose requests carry the password that the browser knows', async () => {
    const port = await sparePort();
    await startKms({ enabled: true, port, auth_token: 'a-secret-that-is-long-enough' });
    const drain = (origin: string): Promise<number> =>
      callAdmin(port, 'Drain', {}, { ...basic('admin:a-secret-that-is-long-enough'), origin }).then(
        ({ status }) => status,
      );
    expect(await drain('https://other.example')).toBe(403);
    expect(await drain(`http://127.0.0.1:${port}`)).toBe(200);
  });

  it('refuses as openapi/admin.json says, whose clients can send the token', async () => {
    const port = await sparePort();
    await startKms({ enabled: true, port, auth_token: 'a-secret-that-is-long-enough' });
    const document = new OpenapiDocument('admin');
    expect(JSON.parse(document.text)).toMatchObject({
      security: [{}, { token: [] }],
      components: { securitySchemes: { token: { scheme: 'bearer' } } },
    });
    for (const [token, status] of [
      ['wrong', 401],
      ['a-secret-that-is-long-enough', 200],
    ] as const) {
      const headers = { authorization: `Bearer ${token}` };
      const answer = await fetch(`http://127.0.0.1:${port}/prpc/GetStatus`, { headers });
      expect(answer.status).toBe(status);
      const received = { status, contentType: String(answer.headers.get('content-type')), body: await answer.text() };
      document.check({ path: '/prpc/GetStatus', verb: 'get', example: {} }, received);
    }
  });

  it('tells nothing to others, whatever the path', async () => {
    const port = await sparePort();
    await startKms({ enabled: true, port, auth_token: 'a-secret-that-is-long-enough' });
    for (const path of ['/health', '/openapi.json', '/nowhere', '/grpc.health.v1.Health/Check']) {
      const answer = await fetch(`http://127.0.0.1:${port}${path}`);
      expect([answer.status, answer.headers.get('www-authenticate'), await answer.text()]).toEqual([
        401,
        'Basic realm="dstack-kms admin"',
        '',
      ]);
    }
  });
});

describe('an administrator is refused', () => {
  const answerOf = async (kms: Replica, method: string, message: object) =>
    (await callAdmin(kms.path('admin.sock'), method, message)).json();
  const refusal = (text: string, code = 'INVALID_ARGUMENT') => ({ code, error: expect.stringContaining(text) });
  const core = { ...STANDALONE, auth_api: { type: 'dev' } };
  const now = () => ({ clock: Math.floor(Date.now() / 1000) });

  it('a backup before there are keys', async () => {
    const kms = await Replica.start({ core: { ...core, onboard: { address: '127.0.0.1', port: 0 } } });
    expect(await answerOf(kms, 'CreateBackup', {})).toMatchObject(refusal('serves no keys yet'));
  });

  it('the files and the clock of a log that is on no disk', async () => {
    const kms = await Replica.start({ core: { ...core, audit: { insecure_no_disk: true } } });
    const noDisk = refusal('keeps no audit log on a disk');
    expect(await answerOf(kms, 'ReadAuditLog', { file: 'audit-000000000000001.jsonl' })).toMatchObject(noDisk);
    expect(await answerOf(kms, 'Acknowledge', now())).toMatchObject(noDisk);
  });

  it('a short application id, an archive of nothing that is here, and a time that cannot be stored', async () => {
    const directory = newDirectory(onTestFinished);
    const kms = await Replica.start({ core: { ...core, audit: { directory } } });
    const { segment } = JSON.parse(linesOf(directory)[0] ?? '');
    const archived = { log: segment.log, first: 0, last: 0, head: segment.previous };
    for (const [method, message, text] of [
      ['ListApplications', { app_ids: ['ab'] }, 'app_ids must have 20 bytes'],
      ['CheckAppEpoch', { app_id: 'ab'.repeat(19) }, 'app_id must have 20 bytes'],
      ['Acknowledge', { archived: { ...archived, log: 'other' } }, 'of no log that this KMS has'],
      ['Acknowledge', { archived }, 'has deleted those records already'],
    ] as const)
      expect(await answerOf(kms, method, message)).toMatchObject(refusal(text));

    await kms.call('Acknowledge', now());
    rmSync(join(directory, 'retention.json'));
    mkdirSync(join(directory, 'retention.json'));
    expect(await answerOf(kms, 'Acknowledge', now())).toMatchObject(
      refusal('is recorded, but was not carried out', 'NOT_READY'),
    );
  });
});
