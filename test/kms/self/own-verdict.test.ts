import { setTimeout as delay } from 'node:timers/promises';
import { expect, it } from 'vitest';
import { STRICT_POLICY } from '../../../src/attestation/appraisal/policy.ts';
import { createAttestationVerifier } from '../../../src/attestation/evidence/attestation-verifier.ts';
import { CollateralError } from '../../../src/lib/errors/collateral-error.ts';
import { PolicyError } from '../../../src/lib/errors/policy-error.ts';
import { OwnVerdict } from '../../../src/kms/self/own-verdict.ts';
import { createDevPolicy } from '../../../src/kms/policy/kms-policy.ts';
import { developmentRoots } from '../../../src/simulator/roots.ts';
import { machineOf, NOW, SEED } from '../../support/development-kms.ts';
import { app, outcomeOf, snp, tcb, verified, verifierOf } from '../../support/kms/callers.ts';

const MAX_AGE = 600;
const DAY = 86_400;
const machine = machineOf(app);
const vendors = {
  good: machine.collateral.getCollateral,
  outdated: machineOf(app, tcb('OutOfDate')).collateral.getCollateral,
  revoked: machineOf(app, tcb('Revoked')).collateral.getCollateral,
  away: () => Promise.reject(new CollateralError('COLLATERAL_UNAVAILABLE', 'away')),
  withdrawn: () => Promise.reject(new CollateralError('COLLATERAL_REJECTED', 'no', { revokedBy: new Uint8Array(1) })),
  silent: () => new Promise<never>(() => undefined),
};

/** A KMS that has judged itself at `NOW`. */
async function judged() {
  const counts = { quotes: 0, lookups: 0 };
  let [now, vendor] = [NOW, vendors.good];
  const clock = (): number => now;
  const verdict = new OwnVerdict({
    evidence: { attest: (data) => (counts.quotes++, machine.attest(data)) },
    verifier: createAttestationVerifier({
      roots: developmentRoots(SEED),
      collateral: { getCollateral: (...wanted) => (counts.lookups++, vendor(...wanted)) },
      clock,
    }),
    appraisal: STRICT_POLICY,
    authorizer: createDevPolicy('any'),
    clock,
    maxAgeSeconds: MAX_AGE,
  });
  const at = (seconds: number, answer: keyof typeof vendors): Promise<string> => {
    [now, vendor] = [NOW + seconds, vendors[answer]];
    return outcomeOf(() => verdict.bootInfo());
  };
  expect(await at(0, 'good')).toBe('accepted');
  return { at, counts };
}

it.each(['outdated', 'revoked', 'withdrawn'] as const)('ends at its age when the vendor says: %s', async (answer) => {
  const { at } = await judged();
  expect(await at(MAX_AGE - 1, answer)).toBe('accepted');
  expect(await at(MAX_AGE, answer)).not.toBe('accepted');
  expect(await at(MAX_AGE + 1, 'away')).toBe('CollateralError COLLATERAL_UNAVAILABLE');
  expect(await at(MAX_AGE + 2, 'good')).toBe('accepted');
});

it('is too old when the clock was set back', async () => {
  expect(await (await judged()).at(-1, 'outdated')).toBe('AppraisalError TCB_STATUS_NOT_ACCEPTED');
});

it('is renewed once for all callers, and without the device', async () => {
  const { at, counts } = await judged();
  await at(0, 'good');
  await Promise.all([at(MAX_AGE, 'good'), at(MAX_AGE, 'good')]);
  await at(MAX_AGE + 1, 'good');
  expect(counts).toEqual({ quotes: 1, lookups: 2 });
});

it('outlasts an outage of the vendor until its collateral expires, and no longer', async () => {
  const { at, counts } = await judged();
  expect([await at(29 * DAY, 'away'), await at(29 * DAY + 1, 'away')]).toEqual(['accepted', 'accepted']);
  expect(counts.lookups).toBe(2);
  const end = (await verified(machine)).validUntil - NOW;
  expect(await at(end, 'away')).toBe('accepted');
  expect(await at(end + 1, 'away')).toBe('CollateralError COLLATERAL_UNAVAILABLE');
});

it('waits for a slow first verdict, since it has no earlier one', async () => {
  const verdict = new OwnVerdict({
    evidence: { attest: (data) => delay(2_100).then(() => machine.attest(data)) },
    verifier: verifierOf(machine),
    appraisal: STRICT_POLICY,
    authorizer: createDevPolicy('any'),
    clock: () => NOW,
    maxAgeSeconds: MAX_AGE,
  });
  expect(await outcomeOf(() => verdict.bootInfo())).toBe('accepted');
});

it('does not wait for a vendor that never answers', async () => {
  expect(await (await judged()).at(MAX_AGE, 'silent')).toBe('accepted');
});

it('on SEV-SNP asks the policy each time, reports the machine once, and needs no new evidence after an outage', async () => {
  const [guest, policy, counts] = [snp(), createDevPolicy('any'), { quotes: 0, accepted: 0 }];
  const verdict = new OwnVerdict({
    evidence: { attest: (data) => (counts.quotes++, guest.attest(data)) },
    verifier: verifierOf(guest),
    appraisal: STRICT_POLICY,
    authorizer: policy,
    accepted: () => void counts.accepted++,
    clock: () => NOW,
    maxAgeSeconds: MAX_AGE,
  });
  const away = {
    ...policy,
    sevSnpTcbRequirements: () => Promise.reject(new PolicyError('BACKEND_UNAVAILABLE', 'away')),
  };
  await verdict.bootInfo();
  expect(counts.accepted).toBe(1);
  await expect(verdict.bootInfo(away)).rejects.toThrow('away');
  await verdict.bootInfo();
  expect(counts).toEqual({ quotes: 1, accepted: 1 });
});
