// The manual's four settings, on what the KMS takes for real hardware. Only the vendors and the addresses are replaced.
import { hash } from 'node:crypto';
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { parse } from 'smol-toml';
import { expect, it, onTestFinished } from 'vitest';
import { Admin } from '../../../gen/dstack/kms/v1/admin_pb.ts';
import { createKmsApp } from '../../../src/app/kms/kms.ts';
import { sparePort } from '../../../src/cli/dev/free-port.ts';
import { createAdminCall } from '../../../src/cli/shared/admin/admin-client.ts';
import { parseKmsConfig } from '../../../src/kms/config/kms-config.ts';
import { kmsWeakChoices } from '../../../src/kms/config/weak-choices.ts';
import { hex } from '../../../src/lib/encoding/hex.ts';
import { certificatePem } from '../../../src/lib/x509/pem.ts';
import { developmentOsImage } from '../../../src/simulator/os-image.ts';
import { developmentRoots } from '../../../src/simulator/roots.ts';
import { attestedClient, clock, IMAGE, machineOf, SEED, type TestApp, testApp } from '../../support/development-kms.ts';
import { post, serving as isServing } from '../../support/kms/onboard-client.ts';
import { certificate, extension, testKey } from '../../support/mini-ca.ts';
import { scratch } from '../../support/native/addon.ts';
import { blocksOf } from '../../support/page.ts';
import { portOf } from '../../support/recorded-kms.ts';
import { serving } from '../../support/served-policy.ts';

const CA = certificate({ subject: 'own CA', key: testKey('own CA'), extensions: [extension.ca()] });
const LOOPBACK = { oid: '2.5.29.17', value: Buffer.from('300687047f000001', 'hex') };
const [APP, TOKEN] = [testApp('shop'), 'c4'.repeat(32)];
const { osImageHash, tdx } = developmentOsImage(IMAGE);
const guestOf = (app: TestApp) => machineOf(app, { imageHash: osImageHash, vmConfig: JSON.stringify(tdx) });

async function startPolicyService() {
  const folder = await scratch();
  const tls = { cert: join(folder, 'cert.pem'), key: join(folder, 'key.pem') };
  const key = testKey('policy');
  writeFileSync(
    tls.cert,
    certificatePem(certificate({ subject: 'policy', key, issuer: CA, extensions: [LOOPBACK] }).der),
  );
  writeFileSync(tls.key, key.export({ type: 'pkcs8', format: 'pem' }));
  return serving({}, { tls });
}

async function startKms(policyUrl: string, token: string) {
  const [keys, adminPort] = [join(await scratch(), 'keys'), await sparePort()];
  const [block] = blocksOf('docs/reference/kms-configuration.md', 'The shortest production configuration');
  const text = String(block?.text)
    .replace('/var/lib/kms/keys', keys)
    .replace('<SHA-256 of the admin token>', hash('sha256', token))
    .replace('<its CA in PEM>', certificatePem(CA.der));
  const config = parseKmsConfig(parse(text), 'kms.toml');
  const { rpc, onboard, admin, authApi } = config;
  if (admin.tcp === null || authApi.type !== 'webhook') throw new Error('no admin port, or another policy');
  expect([admin.tcp.address, admin.tcp.port, admin.tcp.tls, kmsWeakChoices(config)]).toEqual([
    '0.0.0.0',
    8001,
    'rpc',
    [],
  ]);
  const here = { address: '127.0.0.1', port: 0 };
  const evidence = guestOf(testApp('KMS'));
  const app = createKmsApp(
    {
      ...config,
      rpc: { ...rpc, ...here },
      onboard: { ...onboard, ...here },
      admin: { ...admin, tcp: { ...admin.tcp, ...here, port: adminPort } },
      authApi: { ...authApi, url: policyUrl },
    },
    { clock, evidence, roots: developmentRoots(SEED), collateral: evidence.collateral },
  );
  onTestFinished(() => app.stop(0));
  await app.start();
  const call = (method: string, message = {}) => post(portOf(app), method, message);
  return {
    call,
    finish: () => call('Finish').then(() => isServing(app)),
    admin: (given: string) =>
      createAdminCall({
        config: null,
        address: `https://localhost:${adminPort}`,
        token: given,
        rootCa: join(keys, 'root-ca.crt'),
      }),
  };
}

async function keyFrom(port: number, machine = guestOf(APP)): Promise<Record<string, unknown>> {
  const client = await attestedClient(port, machine);
  return (await client.call('GetKey', { name: 'a' }).finally(() => client.close())).json();
}

/** The first KMS has its root, and then the policy gets the application. */
async function setUp(token: string) {
  const { url, policy } = await startPolicyService();
  const [first, second] = [await startKms(url, token), await startKms(url, TOKEN)];
  const { body } = await first.call('GetAttestationInfo');
  const listed = { osImages: [hex(osImageHash)], kms: { mrAggregated: [body['mr_aggregated']], allowAnyDevice: true } };
  writeFileSync(policy, JSON.stringify(listed));
  await expect
    .poll(async () => (await first.call('Bootstrap', { domain: 'localhost' })).body)
    .toHaveProperty('k256_pubkey');
  const port = await first.finish();
  const apps = { [hex(APP.appId)]: { composeHashes: [hex(APP.composeHash)], allowAnyDevice: true } };
  writeFileSync(policy, JSON.stringify({ ...listed, apps }));
  await expect.poll(() => keyFrom(port)).toHaveProperty('key');
  const askForRoot = async () =>
    (await second.call('Onboard', { source_url: `https://localhost:${port}`, domain: 'localhost' })).body;
  return { first, second, port, askForRoot };
}

it('releases keys for verified images, and the root only inside a window', async () => {
  const { first, second, port, askForRoot } = await setUp(TOKEN);
  const otherOs = machineOf(APP, { imageHash: osImageHash, vmConfig: null });
  expect(await keyFrom(port, otherOs)).not.toHaveProperty('key');

  const closed = { error: expect.stringContaining('only while an administrator lets it'), code: 'UNAUTHORIZED' };
  expect(await askForRoot()).toEqual(closed);
  await expect(first.admin('d5'.repeat(32))(Admin.method.setHandoverWindow, { seconds: 60 })).rejects.toThrow('token');
  expect(await askForRoot()).toEqual(closed);
  await first.admin(TOKEN)(Admin.method.setHandoverWindow, { seconds: 60 });
  expect(await askForRoot()).toHaveProperty('k256_pubkey');
  expect((await keyFrom(await second.finish()))['key']).toBe((await keyFrom(port))['key']);
});

it('lets a short token behind the hash hand the root to the next KMS, and do nothing else', async () => {
  const { first, second, port, askForRoot } = await setUp('short');
  await expect(first.admin('short')(Admin.method.getStatus)).rejects.toThrow('too short');
  await first.admin('short')(Admin.method.setHandoverWindow, { seconds: 60 });
  expect(await askForRoot()).toHaveProperty('k256_pubkey');
  expect((await keyFrom(await second.finish()))['key']).toBe((await keyFrom(port))['key']);
});
