// A whole attestation of upstream dstack 0.6.1 on a real machine. It answers no challenge, and pins no KMS.
import { expect, it } from 'vitest';
import type { VerifyCommandOptions } from '../../../../src/cli/verify/command.ts';
import { optionsOfSteps } from '../../../support/cli/next-steps.ts';
import { verifyOn } from '../../../support/cli/verify-files.ts';
import { capture } from '../../../support/conformance.ts';

const APP_ID = '969a8c14c9e13420705b19c7246aeed27897e7ea';
const COMPOSE_HASH = '6d1fd54242797994d6877fcb31d6738d00b8973aee5b073fceb30a0cf94ab2b9';
const GIVEN = {
  file: 'attestation.json',
  amdCert: ['vcek.pem', 'milan-cert-chain.pem'],
  at: '2026-11-18T12:00',
  osImage: 'ec43cb8c5e04b6bb6c53b33b16076a01d83d01f7f4b703f2f78a0d947d6247e6',
  accept: [],
};
const RISKS = ['unchecked-firmware', 'recording', 'unpinned-kms', 'unchecked-revocation'];
const STATED = { expect: 'expect.json', platform: ['sev-snp'], accept: RISKS };

const verify = (options: Partial<VerifyCommandOptions>) =>
  verifyOn((name) => capture(`reports-0.7/snp/${name}`))(
    { ...GIVEN, ...options },
    { 'expect.json': Buffer.from(JSON.stringify({ version: 1, appId: APP_ID, composeHashes: [COMPOSE_HASH] })) },
  );

it('is refused with its image alone, and accepted with what that refusal names', async () => {
  const { exit, verdict } = await verify({});
  const steps = (verdict as unknown as { nextSteps: string[] }).nextSteps;
  expect([exit, optionsOfSteps(steps, { '--expect': 'expect.json' }).join(' ')]).toEqual([
    1,
    '--accept unchecked-firmware --accept recording --expect expect.json --platform sev-snp --accept unchecked-revocation --accept unpinned-kms',
  ]);
  expect(await verify(STATED)).toMatchObject({
    exit: 0,
    verdict: {
      summary: expect.stringMatching(/^GENUINE, KMS not pinned, application and operating system as expected/),
    },
  });
});

it.each(RISKS)('is not accepted without %s', async (risk) => {
  const { verdict } = await verify({ ...STATED, accept: RISKS.filter((other) => other !== risk) });
  expect(verdict.accepted).toBe(false);
});

it('says that it pins no root, where one is expected', async () => {
  expect((await verify({ ...STATED, kmsRoot: ['c5'.repeat(91)] })).verdict).toMatchObject({
    code: 'KMS_ROOT_MISMATCH',
    reason: expect.stringContaining('pins no root'),
  });
});
