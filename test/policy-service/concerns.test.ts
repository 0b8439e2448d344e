import { execFile } from 'node:child_process';
import { readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { getCACertificates, setDefaultCACertificates } from 'node:tls';
import { promisify } from 'node:util';
import { Agent, request } from 'undici';
import { expect, it, onTestFinished } from 'vitest';
import { getKmsStatus } from '../../src/cli/kms/administer.ts';
import { tryPolicy } from '../../src/cli/kms/check/policy.ts';
import { editPolicy } from '../../src/cli/policy/edit.ts';
import { completedConfig } from '../support/kms/completed-config.ts';
import { concernsIn } from '../../src/kms/policy/webhook/service-concerns.ts';
import { hex } from '../../src/lib/encoding/hex.ts';
import { SILENT } from '../../src/lib/log/log.ts';
import { certificatePem } from '../../src/lib/x509/pem.ts';
import { testApp } from '../support/development-kms.ts';
import { Replica, replicaWorkspace } from '../support/kms/replica.ts';
import { certificate, testKey } from '../support/mini-ca.ts';
import { scratch } from '../support/native/addon.ts';
import { serving, withApp } from '../support/served-policy.ts';

const DAY = 86_400;
const SETTLED = { timeout: 20_000, interval: 200 };
const LOOPBACK = { oid: '2.5.29.17', value: Buffer.from('300687047f000001', 'hex') };
const inDays = (days: number): number => Math.floor(Date.now() / 1000) + days * DAY;
const iso = (seconds: number): string => new Date(seconds * 1000).toISOString();

function issued(notAfter: number): string {
  const subject = `policy ${notAfter}`;
  return certificatePem(certificate({ subject, key: testKey('policy'), notAfter, extensions: [LOOPBACK] }).der);
}

async function filesWith(pem: string) {
  const folder = await scratch();
  const tls = { cert: join(folder, 'cert.pem'), key: join(folder, 'key.pem') };
  writeFileSync(tls.cert, pem);
  writeFileSync(tls.key, testKey('policy').export({ type: 'pkcs8', format: 'pem' }));
  return tls;
}

it('shows the end of its certificate in the log, in /health and in the metrics, until it is renewed', async () => {
  const end = inDays(20);
  const [first, renewed] = [issued(end), issued(end + 90 * DAY)];
  const tls = await filesWith(first);
  let now = end - 14 * DAY;
  const warnings: unknown[] = [];
  const log = { ...SILENT, warn: (fields: object, msg: string) => void warnings.push({ ...fields, msg }) };
  const { url, service } = await serving(withApp({}), { tls, log, clock: () => now });
  const dispatcher = new Agent({ connect: { ca: [first, renewed] } });
  onTestFinished(() => dispatcher.close());
  const get = async (path: string): Promise<string> => (await request(url + path, { dispatcher })).body.text();
  const healthAt = async (time: number): Promise<unknown> => {
    now = time;
    service.reload();
    return JSON.parse(await get('/health'));
  };
  const metric = 'dstack_certificate_end_timestamp_seconds{certificate="policy"}';
  expect(await get('/metrics')).toContain(`${metric} ${end}\n`);
  expect(await healthAt(now)).toEqual({ status: 'ok', policyFileCalls: 1 });
  for (const left of [13, 13, 12])
    expect(await healthAt(end - left * DAY)).toMatchObject({
      status: 'certificate-ending',
      concernEnds: { 'certificate-ending': iso(end) },
    });
  expect(await healthAt(end + 1)).toMatchObject({ status: 'certificate-ended' });
  expect(warnings).toMatchObject(
    ['ends soon', 'ends soon', 'has ended'].map((text) => ({ end: iso(end), msg: expect.stringContaining(text) })),
  );
  writeFileSync(tls.cert, renewed);
  expect(await healthAt(end + 2)).toMatchObject({ status: 'ok' });
  expect(await get('/metrics')).toContain(`${metric} ${end + 90 * DAY}\n`);
});

it.each([
  [1, 0],
  [-1, 1],
])('with %i days left, the health check of deploy/policy exits with %i', async (days, status) => {
  const { url } = await serving({}, { tls: await filesWith(issued(inDays(days))) });
  const compose = readFileSync(new URL('../../deploy/policy/docker-compose.yaml', import.meta.url), 'utf8');
  const script = String(/"(https\.get.*)"/.exec(compose)?.[1]).replace('https://127.0.0.1:8443', url);
  const ended = await promisify(execFile)(process.execPath, ['--eval', script]).catch((error) => error);
  expect([ended.code ?? 0, ended.stderr]).toEqual([status, '']);
});

it.each([
  [true, 'auto'],
  [false, 'bootAuth'],
])(
  'a KMS with self-authorization %s and calls = %s shows every concern, and gives keys while the file can be read',
  async (isEnforced, calls) => {
    const end = inDays(1);
    const [lasting, ending] = [issued(inDays(90)), issued(end)];
    const trusted = getCACertificates('default');
    setDefaultCACertificates([lasting, ending]);
    onTestFinished(() => setDefaultCACertificates(trusted));
    const [app, workspace, tls] = [testApp('concerned'), replicaWorkspace(), await filesWith(lasting)];
    const { policy, url, service } = await serving({}, { policy: workspace.policyFile, tls });
    const set = (path: string[], value: unknown) => editPolicy(policy, (file) => file.set(path, value));
    const core = {
      insecure_skip_self_authorization: !isEnforced,
      auth_api: { type: 'webhook', webhook: { url, calls } },
    };
    const kms = await Replica.onboarding([app], { workspace, core });
    await set(['kms', 'allowAnyDevice'], true);
    await editPolicy(policy, (file) => file.set([...file.apps(hex(app.appId)).flat(), 'allowAnyDevice'], true));
    await kms.makeKeys();
    const [key, sound] = [await kms.key(app), kms.policy];
    const check = async (): Promise<unknown> =>
      ((await kms.call('GetStatus')) as { checks: { name: string }[] }).checks.find(({ name }) => name === 'policy');
    const shows = async (status: string, detail: RegExp, ofChecker: string): Promise<void> => {
      await expect.poll(check, SETTLED).toMatchObject({ status, detail: expect.stringMatching(detail) });
      expect(await kms.key(app)).toEqual(key);
      expect((await getKmsStatus(kms.call)).status).toBe(ofChecker === 'failed' ? 1 : 0);
      expect(await tryPolicy(completedConfig({ core }, 'test'))).toMatchObject({ status: ofChecker });
    };
    await expect.poll(check, SETTLED).toMatchObject({ status: 'ok' });

    writeFileSync(tls.cert, ending);
    service.reload();
    await shows('warning', new RegExp(`^[^;]* ends at ${iso(end)}$`), 'warning');
    const { apps, ...others } = JSON.parse(sound);
    const mistaken = { ['ab'.repeat(20)]: { composeHashes: ['ab'.repeat(32)] } };
    kms.policy = JSON.stringify({ ...others, apps: { ...apps, ...mistaken } });
    await shows('warning', /has a mistake.*renew the certificate/, 'failed');
    kms.policy = '{';
    const unusable = { status: 'failed', detail: expect.stringMatching(/is not valid JSON.*renew the certificate/) };
    await expect.poll(check, SETTLED).toMatchObject(unusable);
    await expect(kms.key(app)).rejects.toThrow();
    writeFileSync(kms.path('images.json'), '{');
    await expect
      .poll(check, SETTLED)
      .toMatchObject({ detail: expect.stringMatching(/images\.json.*not valid JSON.*renew/) });

    kms.policy = sound;
    writeFileSync(kms.path('images.json'), '{}');
    writeFileSync(tls.cert, lasting);
    service.reload();
    await expect.poll(check, SETTLED).toMatchObject({ status: 'ok' });
  },
  90_000,
);

it('takes no concerns from another service, and names those of a later release', () => {
  for (const json of [undefined, { concerns: ['stale'] }, { policyFileCalls: 1 }]) expect(concernsIn(json)).toEqual([]);
  expect(concernsIn({ policyFileCalls: 1, concerns: ['constructor'] })).toMatchObject([
    { status: 'warning', detail: expect.stringContaining('reports constructor') },
  ]);
});
