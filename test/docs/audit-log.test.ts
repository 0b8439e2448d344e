import { readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { expect, it, onTestFinished } from 'vitest';
import { createDevelopmentTdx } from '../../src/simulator/tdx/tdx-platform.ts';
import { attestedClient, testApp } from '../support/development-kms.ts';
import { documentedFleet, joinFleet } from '../support/documented-fleet.ts';
import { follow } from '../support/page.ts';

const app = testApp('of the audit log');
const APP_ID = app.appId.toString('hex');

it('the commands read the log of a KMS with a disk, and that of one without', async () => {
  const fleet = await documentedFleet('kms-a');
  const { folder, own } = fleet;
  const at = (name: string): string => join(folder, name);
  const portOf = (name: string): number => Number(String(own[`${name}.example.com:8000`]).split(':')[1]);
  const policy = JSON.parse(readFileSync(at('policy.json'), 'utf8')) as { osImages: string[] };
  const apps = { [APP_ID]: { composeHashes: [app.composeHash.toString('hex')], allowAnyDevice: true } };
  writeFileSync(at('policy.json'), JSON.stringify({ ...policy, apps }));
  const pod = await joinFleet(fleet, 'kms-c', 'kms-a', { audit: { insecure_no_disk: true } });

  const machine = createDevelopmentTdx({
    seed: Buffer.from(readFileSync(at('machine/seed'), 'latin1'), 'hex'),
    clock: () => Date.now() / 1000,
    app: { ...app, instanceId: Buffer.alloc(20, 7), keyProvider: null, storageFs: '' },
    imageHash: Buffer.from(String(policy.osImages[1]), 'hex'),
    vmConfig: null,
  });
  for (const name of ['kms-a', 'kms-c']) {
    const client = await attestedClient(portOf(name), machine);
    await expect
      .poll(async () => (await client.call('GetKey', { name: 'n' })).json(), { timeout: 20_000 })
      .toHaveProperty('key');
    client.close();
  }
  // It signs its log when it stops.
  pod.child.kill();
  await pod.ended;
  writeFileSync(at('output of the pod'), pod.log());

  await joinFleet(fleet, 'kms-b', 'kms-a', { audit: { peers: [`https://localhost:${portOf('kms-a')}`] } });

  const stop = await follow('docs/guides/audit-log.md', {
    folder,
    own: {
      '--admin https://kms-a.example.com:8001 --root-ca kms-ca.pem': '--admin unix:kms-a/admin.sock',
      '--admin https://kms-b.example.com:8001 --root-ca kms-ca.pem': '--admin unix:kms-b/admin.sock',
      ...own,
      // This log has only its last file, so nothing can be deleted. test/cli/fleet/archived-logs.test.ts has a longer one.
      'dstack kms acknowledge --archived': '! dstack kms acknowledge --archived',
      '/etc/kms/certs': 'kms-a',
      '3327603e': APP_ID.slice(0, 8),
      'kubectl logs -l app.kubernetes.io/name=dstack-kms --tail=-1': 'cat "output of the pod"',
    },
  });
  onTestFinished(stop);
}, 180_000);
