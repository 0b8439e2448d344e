import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { getCACertificates, setDefaultCACertificates } from 'node:tls';
import { describe, expect, it, onTestFinished } from 'vitest';
import { sparePort } from '../../src/cli/dev/free-port.ts';
import { tryPolicy } from '../../src/cli/kms/check/policy.ts';
import { completedConfig } from '../support/kms/completed-config.ts';
import { pinWarnings } from '../../src/kms/health/pin-endings.ts';
import { probeWebhook } from '../../src/kms/policy/webhook/probe-webhook.ts';
import { hex } from '../../src/lib/encoding/hex.ts';
import { messageChain } from '../../src/lib/errors/base.ts';
import { certificatePem } from '../../src/lib/x509/pem.ts';
import { editPolicy } from '../../src/cli/policy/edit.ts';
import { testApp } from '../support/development-kms.ts';
import { Replica, replicaWorkspace } from '../support/kms/replica.ts';
import { certificate, extension, type TestCertificate, testKey } from '../support/mini-ca.ts';
import { scratch } from '../support/native/addon.ts';
import { serving } from '../support/served-policy.ts';

const SETTLED = { timeout: 20_000, interval: 200 };
const KEY = String(testKey('policy').export({ type: 'pkcs8', format: 'pem' }));
const pem = (...all: TestCertificate[]): string => all.map(({ der }) => certificatePem(der)).join('');

const authority = (subject: string, more = {}) =>
  certificate({ subject, key: testKey(subject), extensions: [extension.ca()], ...more });
const [OWN, SPARE, PUBLIC] = [authority('own CA'), authority('spare CA'), authority('public CA')];
const BELOW_PUBLIC = authority('intermediate CA', { issuer: PUBLIC });

/** @param address the last byte of its loopback address, hex */
function issuedBy(issuer: TestCertificate, address = '01'): TestCertificate {
  const names = { oid: '2.5.29.17', value: Buffer.from(`300687047f0000${address}`, 'hex') };
  return certificate({ subject: 'policy', key: testKey('policy'), issuer, extensions: [names] });
}

async function filesWith(chain: string) {
  const folder = await scratch();
  const tls = { cert: join(folder, 'cert.pem'), key: join(folder, 'key.pem') };
  writeFileSync(tls.cert, chain);
  writeFileSync(tls.key, KEY);
  return tls;
}

function trustPublicCa(): void {
  const before = getCACertificates('default');
  setDefaultCACertificates([pem(PUBLIC)]);
  onTestFinished(() => setDefaultCACertificates(before));
}

const coreWith = (webhook: object) => ({ auth_api: { type: 'webhook', webhook } });

it('a KMS releases nothing on the word of a public CA, and goes on under the spare', async () => {
  trustPublicCa();
  const [app, workspace, tls] = [testApp('pinned'), replicaWorkspace(), await filesWith(pem(issuedBy(OWN)))];
  const first = await serving({}, { policy: workspace.policyFile, tls, port: await sparePort() });
  const { policy, url } = first;
  let { service } = first;
  const core = coreWith({ url, ca: pem(OWN, SPARE) });
  const kms = await Replica.onboarding([app], { workspace, core });
  await editPolicy(policy, (file) => {
    file.set(['kms', 'allowAnyDevice'], true);
    file.set([...file.apps(hex(app.appId)).flat(), 'allowAnyDevice'], true);
  });
  await kms.makeKeys();
  const key = await kms.key(app);
  const restartUnder = async (issuer: TestCertificate): Promise<void> => {
    await service.stop();
    writeFileSync(tls.cert, pem(issuedBy(issuer)));
    ({ service } = await serving(kms.policy, { policy, tls, port: Number(new URL(url).port) }));
  };
  const checked = (settings: object) => tryPolicy(completedConfig({ core: settings }, 'test'));

  await restartUnder(PUBLIC);
  await expect(kms.key(app)).rejects.toThrow(/Failed to call/);
  const notPinned = expect.stringContaining('is not from a pinned CA');
  await expect
    .poll(async () => ((await kms.call('GetStatus')) as { checks: object[] }).checks, SETTLED)
    .toContainEqual(expect.objectContaining({ name: 'policy', status: 'failed', detail: notPinned }));
  expect(await checked(core)).toMatchObject({ status: 'failed', says: notPinned });
  expect(await checked(coreWith({ url }))).toMatchObject({ status: 'ok' });

  await restartUnder(SPARE);
  await expect.poll(() => kms.key(app), SETTLED).toEqual(key);
}, 90_000);

it.each([
  ['its root', pem(issuedBy(BELOW_PUBLIC), BELOW_PUBLIC), PUBLIC, /^$/],
  ['its intermediate', pem(issuedBy(BELOW_PUBLIC), BELOW_PUBLIC), BELOW_PUBLIC, /^$/],
  ['an intermediate of its root', pem(issuedBy(PUBLIC), BELOW_PUBLIC), BELOW_PUBLIC, /not from a pinned CA/],
  ['a CA of the same name', pem(issuedBy(authority('own CA', { key: testKey('thief') }))), OWN, /certificate/],
  ['its CA, for another address', pem(issuedBy(OWN, '02')), OWN, /does not match/],
])('the probe of a service, with a pin of %s', async (_, chain, pinned, outcome) => {
  trustPublicCa();
  const { url } = await serving({}, { tls: await filesWith(chain) });
  const probed = probeWebhook(url, undefined, [pem(pinned)]);
  expect(await probed.then(() => '', messageChain)).toMatch(outcome);
});

it('a KMS warns half a year before the last of its pins ends', () => {
  const [now, DAY] = [1_900_000_000, 86_400];
  const warnings = (...days: number[]) =>
    pinWarnings(
      days.map((left) => pem(authority(`CA of ${left}`, { notAfter: now + left * DAY }))),
      now * 1000,
    );
  expect([warnings(), warnings(1, 181)]).toEqual([[], []]);
  expect(warnings(179, 1)).toMatchObject([{ status: 'warning', detail: expect.stringContaining('2030-09-12') }]);
});

describe('the setting', () => {
  const parse = (ca: string, url = 'https://policy.example.com') =>
    completedConfig({ core: coreWith({ url, ca }) }, 'test').authApi;

  it('may have indentation, Windows line ends and remarks', () => {
    const text = `In use:\n${pem(OWN)}\n# The spare\n${pem(SPARE)}`.replaceAll('\n', '\r\n  ');
    expect(parse(text)).toMatchObject({ ca: [pem(OWN), pem(SPARE)] });
  });

  it.each([
    ['', 'must be the text of one or more certificates'],
    ['/etc/kms/ca.pem', 'not the name of a file'],
    [pem(OWN) + KEY, 'holds a private key'],
    [pem(OWN) + pem(SPARE).slice(1), 'a block that is damaged'],
    [pem(OWN) + pem(SPARE).slice(0, -30), 'block without an end'],
    [pem(OWN) + certificatePem(SPARE.der.subarray(0, 90)), 'cannot be read: number 2'],
    [pem(OWN).repeat(17), 'more than 16'],
  ])('is refused with its cause, and is not quoted (%#)', (text, cause) => {
    expect(() => parse(text)).toThrow(new RegExp(`core\\.auth_api\\.webhook\\.ca: .*${cause}`));
    expect(() => parse(text)).not.toThrow(/[\w+/]{64}/);
  });

  it('is refused beside a URL without TLS, where it would pin nothing', () => {
    expect(() => parse(pem(OWN), 'http://policy.example.com')).toThrow(/webhook\.ca: needs an https/);
  });
});
