import { readdirSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import { expect, it, onTestFinished } from 'vitest';
import { DstackClient } from '../../sdk/typescript/src/index.ts';
import { createDevelopmentCollateral, UP_TO_DATE } from '../../src/simulator/tdx/tdx-collateral.ts';
import { createDevelopmentTdxPki } from '../../src/simulator/tdx/tdx-pki.ts';
import { directory, pccs, useFixture } from '../support/cli/collateral-fixture.ts';
import { site } from '../support/cli/doctor.ts';
import {
  attestedClient,
  configOf,
  createWorkspace,
  machineOf,
  NOW,
  SEED,
  testApp,
} from '../support/development-kms.ts';
import { portOf } from '../support/recorded-kms.ts';
import { attestationOf } from '../support/verifier/machines.ts';
import { startTestVerifier } from '../support/verifier/running-verifier.ts';
import { createRootedKms } from '../support/kms/first-root.ts';
import { ONE_CHECK_FIELDS } from '../support/verifier/one-check.ts';

useFixture();

const DAY = 86_400;
const ISSUED = Math.floor(NOW / 3_600) * 3_600;
const THEN = ISSUED - 400 * DAY;
const machine = machineOf(testApp('listed'));
const pki = createDevelopmentTdxPki(SEED);

const intel = (issuedAt: number, status: 'UpToDate' | 'Revoked' = 'UpToDate'): Promise<string> =>
  pccs(createDevelopmentCollateral(pki, { now: issuedAt + DAY }, { ...UP_TO_DATE, status }));
const stored = (): string[] => readdirSync(directory).map((name) => readFileSync(join(directory, name), 'utf8'));

async function kms(now: number, url: string): Promise<{ isAccepted: boolean; ready: string }> {
  const workspace = createWorkspace();
  const places = { collateral_file: null, collateral_cache_dir: directory, urls: { pccs: [url] } };
  const core = {
    attestation: { ...(workspace.core['attestation'] as object), ...places },
    auth_api: { type: 'dev' },
    insecure_skip_self_authorization: true,
    onboard: { address: '127.0.0.1', port: 0, auto_bootstrap_domain: 'localhost' },
  };
  const app = createRootedKms(configOf(workspace, core), { clock: () => now });
  onTestFinished(() => app.stop(0));
  await app.start();
  const client = await attestedClient(portOf(app), machine);
  const isAccepted = 'key' in (await client.call('GetKey', { name: 'n' })).json();
  const { status, body } = await client.get('/ready');
  client.close();
  await app.stop(500);
  return { isAccepted, ready: `${status} ${body.toString()}` };
}

async function verifier(now: number, url: string): Promise<{ isAccepted: boolean }> {
  const settings = { attestation: { collateral_cache_dir: directory, urls: { pccs: [url] } } };
  const { client, stop } = await startTestVerifier({ collateral: null, settings, clock: () => now });
  const { accepted } = await client.verify({
    evidence: Buffer.from(await attestationOf(machine), 'hex'),
    ...ONE_CHECK_FIELDS,
  });
  await stop();
  return { isAccepted: accepted };
}

it.each([
  ['KMS', 'Revoked', kms],
  ['KMS', 'UpToDate', kms],
  ['Verifier', 'Revoked', verifier],
  ['Verifier', 'UpToDate', verifier],
] as const)('a %s that is restarted 400 days back still knows that a machine is %s', async (_, status, run) => {
  const verdict = { isAccepted: status === 'UpToDate' };
  expect(await run(ISSUED, await intel(ISSUED, status))).toMatchObject(verdict);
  const before = stored();
  expect(await run(THEN, await intel(THEN))).toMatchObject(verdict);
  expect(stored()).toEqual(before);
});

it.each([
  [300, /^200/],
  [301, /^503.*the clock is wrong/s],
])('a KMS that is %d s behind new collateral gives keys at the first call', async (behind, ready) => {
  expect(await kms(ISSUED - behind, await intel(ISSUED))).toEqual({
    isAccepted: true,
    ready: expect.stringMatching(ready),
  });
});

it('a Verifier that is behind new collateral accepts at the first call', async () => {
  expect(await verifier(ISSUED - 60, await intel(ISSUED))).toEqual({ isAccepted: true });
});

it('an agent that is behind new collateral gets its keys at the first attempt', async () => {
  const guest = await site({}, { collateral_file: null, pccs_url: await intel(ISSUED + DAY) });
  await guest.startAgent();
  expect((await new DstackClient(guest.directory.dstackSock).info()).key_provider_info).toContain(guest.pin);
});
