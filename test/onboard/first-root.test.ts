// No KMS here has a setting that a production KMS would lack, apart from its simulated hardware.
import { existsSync, rmSync, writeFileSync } from 'node:fs';
import { createServer } from 'node:http';
import type { AddressInfo } from 'node:net';
import { join } from 'node:path';
import { describe, expect, it, onTestFinished } from 'vitest';
import { createKmsApp } from '../../src/app/kms/kms.ts';
import { createWebhookPolicy } from '../../src/kms/policy/webhook/webhook-policy.ts';
import { clock, configOf, testApp } from '../support/development-kms.ts';
import { post } from '../support/kms/onboard-client.ts';
import { Replica, replicaWorkspace, STANDALONE } from '../support/kms/replica.ts';
import { serving } from '../support/served-policy.ts';

const APP = testApp('has data');
const bootstrap = async (kms: Replica) => (await post(kms.port, 'Bootstrap', { domain: 'localhost' })).body;
const refusal = (code: string, cause: string) => ({
  code,
  error: expect.stringContaining(`KMS is not allowed to bootstrap: ${cause}`),
});

describe.each(['a file', 'the policy service'])('under %s', (kind) => {
  async function newKms(apps = [APP]): Promise<Replica> {
    const workspace = replicaWorkspace();
    onTestFinished(() => rmSync(workspace.directory, { recursive: true }));
    const url = kind === 'a file' ? null : (await serving({}, { policy: workspace.policyFile })).url;
    return Replica.onboarding(apps, {
      workspace,
      core: url ? { auth_api: { type: 'webhook', webhook: { url } } } : {},
    });
  }

  async function loseDisk(kms: Replica): Promise<void> {
    await kms.stop();
    rmSync(kms.workspace.keys, { recursive: true });
    await kms.start();
  }

  it('a KMS that has lost its disk makes no second root, and gets the first one back by a join', async () => {
    const kms = await newKms();
    await kms.makeKeys();
    const [key, other] = [await kms.key(APP), await kms.join()];
    await loseDisk(kms);
    expect(await bootstrap(kms)).toEqual(refusal('INVALID_ARGUMENT', 'the policy has an application already'));
    const status: unknown = await (await fetch(`http://127.0.0.1:${kms.port}/status.json`)).json();
    expect(JSON.stringify(status)).toContain('"allowed"');

    await kms.stop();
    const unattended = configOf(kms.workspace, { ...kms.core, onboard: STANDALONE.onboard });
    await expect(createKmsApp(unattended, { clock }).start()).rejects.toThrow('auto-bootstrap: the policy has an app');
    expect(existsSync(join(kms.workspace.keys, 'root-k256.key'))).toBe(false);

    await kms.start();
    await other.call('SetHandoverWindow', { seconds: 60 });
    expect((await post(kms.port, 'Onboard', { source_url: other.url, domain: 'localhost' })).status).toBe(200);
    await kms.finish();
    expect(await kms.key(APP)).toEqual(key);
  });

  it('a registered root is enough, and so is an entry that is revoked or malformed', async () => {
    const kms = await newKms([]);
    const empty = JSON.parse(kms.policy) as object;
    const under = (more: object) => ((kms.policy = JSON.stringify({ ...empty, ...more })), bootstrap(kms));
    expect(await under({ rootEpochs: [{ caPubkey: 'aa', k256Pubkey: 'bb' }] })).toEqual(
      refusal('INVALID_ARGUMENT', 'the policy has a root already'),
    );
    for (const entry of [{}, { typo: 1 }])
      expect(await under({ apps: { ['ab'.repeat(20)]: entry } })).toEqual(
        refusal('INVALID_ARGUMENT', 'the policy has an application already'),
      );
    expect(await under({})).toHaveProperty('k256_pubkey');
  });

  it('applications that cannot be read are not taken for none', async () => {
    const kms = await newKms([]);
    const empty = kms.policy;
    await fetch(`http://127.0.0.1:${kms.port}/status.json`);
    writeFileSync(kms.workspace.policyFile, JSON.stringify({ ...JSON.parse(empty), apps: [] }));
    expect(await bootstrap(kms)).toEqual(refusal('NOT_READY', 'it is not known whether a root exists'));
    kms.policy = empty;
    expect(await bootstrap(kms)).toHaveProperty('k256_pubkey');
  });
});

it.each([
  ['names no root', 200, {}, null],
  ['names a root', 200, { rootEpoch: 0, rootEpochHash: 'ab'.repeat(32) }, 'root'],
  ['does not describe itself', 404, {}, null],
  ['is down', 503, {}, 'unknown'],
  ['is `dstack policy serve` of dstack-node 0.7', 200, { policyFileCalls: 1, roots: null }, 'unknown'],
])('a service that %s', async (_name, status, about, sign) => {
  const server = createServer((_request, response) => response.writeHead(status).end(JSON.stringify(about)));
  await new Promise<void>((resolve) => server.listen(0, '127.0.0.1', resolve));
  onTestFinished(() => void server.close());
  const url = `http://127.0.0.1:${(server.address() as AddressInfo).port}`;
  const policy = createWebhookPolicy({ url, version: '0', calls: 'bootAuth' });
  expect(await policy.signOfRoot().catch(() => 'unknown')).toBe(sign);
});
