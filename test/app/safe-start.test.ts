// `safe-settings.test.ts` has the rules themselves.
import { readdirSync } from 'node:fs';
import { expect, it, onTestFinished, vi } from 'vitest';
import { checkConfig } from '../../src/cli/config/check.ts';
import { SILENT } from '../../src/lib/log/log.ts';
import { clock, testApp } from '../support/development-kms.ts';
import { Replica, stopAll } from '../support/kms/replica.ts';

it('a KMS names its weak choices in one line, in its log and in the check', async () => {
  const lines: string[] = [];
  const log = { ...SILENT, warn: (_: object, line: string) => void lines.push(line) };
  const kms = await Replica.onboarding([], { core: { handover: 'insecure-always' }, overrides: { clock, log } });
  const expected = [
    `weak choices: core.handover, core.attestation.insecure_allow_external_trust_anchors, core.evidence.source`,
  ];
  expect(lines.filter((line) => line.includes('weak'))).toEqual(expected);
  expect((await checkConfig('kms', kms.writeConfig(), {})).warnings).toEqual(expected);
});

it('a KMS refuses a start before it touches its keys, so that a mended one serves them and hands them on', async () => {
  onTestFinished(stopAll);
  const app = testApp('kept');
  const kms = await Replica.bootstrap([app]);
  const key = await kms.key(app);
  await kms.stop();
  const files = readdirSync(kms.workspace.keys, { recursive: true });
  const real = { attestation: { collateral_file: kms.path('collateral.json') } };
  for (const core of [{ handover: 'policy' }, { auth_api: { webhook: { url: 'http://auth-api.invalid' } } }, real]) {
    kms.core = core;
    await expect(kms.start()).rejects.toMatchObject({ code: 'CONFIG_INVALID' });
  }
  vi.stubEnv('NODE_OPTIONS', '--heap-prof');
  kms.core = { ...real, handover: 'off' };
  await expect(kms.start()).rejects.toThrow('--heap-prof');
  expect(readdirSync(kms.workspace.keys, { recursive: true })).toEqual(files);

  // Simulated roots allow that option.
  kms.core = {};
  await kms.start();
  vi.unstubAllEnvs();
  expect(await (await kms.join()).key(app)).toEqual(key);
});
