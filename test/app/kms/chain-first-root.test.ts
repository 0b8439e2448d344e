import { createHash } from 'node:crypto';
import { rmSync } from 'node:fs';
import { setTimeout as delay } from 'node:timers/promises';
import { expect, it, onTestFinished } from 'vitest';
import { computeKmsMeasurement } from '../../../src/cli/fleet/machines/simulated-measurement.ts';
import { developmentPpid } from '../../../src/simulator/tdx/tdx-pki.ts';
import { startTestChain } from '../../support/chain/test-chain.ts';
import { SEED } from '../../support/development-kms.ts';
import { post } from '../../support/kms/onboard-client.ts';
import { Replica } from '../../support/kms/replica.ts';

it('kmsInfo refuses a second root after a lost disk, and `kms check` fails beside another root', async () => {
  const { chain, kms: contract, settings, stop } = await startTestChain('old');
  onTestFinished(stop);
  const kms = new Replica({ core: { auth_api: { type: 'chain', chain: settings } } });
  const { mrAggregated, osImageHash } = await computeKmsMeasurement(kms.workspace);
  const device = createHash('sha256').update(developmentPpid(SEED)).digest('hex');
  const lists = { OsImageHash: osImageHash, KmsAggregatedMr: mrAggregated, KmsDevice: device };
  for (const [list, value] of Object.entries(lists)) await chain.send(contract, `add${list}(bytes32)`, `0x${value}`);
  const publish = async (k256: string, ca: string): Promise<void> => {
    await chain.send(contract, 'setKmsInfo((bytes,bytes,bytes,bytes))', [`0x${k256}`, `0x${ca}`, '0x', '0x']);
    await delay(1000);
  };
  await kms.start();
  const root = await kms.makeKeys();
  const { ca_pubkey: ca } = await kms.newest();

  for (const [k256, caKey] of [
    [`02${'ab'.repeat(32)}`, ca],
    [root, 'ab'],
  ] as const) {
    await publish(k256, caKey);
    expect(await kms.check()).toMatch(/^failed .*kmsInfo of the contract names another root/);
  }
  await publish(root, ca);
  expect(await kms.check()).not.toMatch(/^failed|kmsInfo/);

  const other = new Replica({ core: kms.core });
  await other.start();
  await kms.call('SetHandoverWindow', { seconds: 60 });
  const joined = await post(other.port, 'Onboard', { source_url: kms.url, domain: 'localhost' });
  expect(joined.body).toMatchObject({ k256_pubkey: root });

  await kms.stop();
  rmSync(kms.workspace.keys, { recursive: true });
  await kms.start();
  expect((await post(kms.port, 'Bootstrap', { domain: 'localhost' })).body).toEqual({
    code: 'INVALID_ARGUMENT',
    error: expect.stringContaining('the policy has a root already'),
  });
});
