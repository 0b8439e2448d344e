// Each need of a new root is shown by two situations that differ only in that need.
import { describe, expect, it } from 'vitest';
import { finding } from '../../../../src/cli/fleet/finding.ts';
import { ROOT_RULES } from '../../../../src/cli/fleet/planner/root-rules.ts';
import type { Situation } from '../../../../src/cli/fleet/planner/situation.ts';
import type { PreparedRoot } from '../../../../src/cli/fleet/rotation/rotation-advice.ts';
import { rootOf } from '../../../support/fleet/pictures.ts';
import { A, B, policyOf, situationOf, stepsIn, waiting, waitOf } from '../../../support/fleet/situations.ts';

const roots = [rootOf(0), rootOf(1)];

describe('a planned rotation', () => {
  const stranded = [finding('APPLICATIONS_STRANDED', '', '')];
  const preparedWith = (findings: typeof stranded) => ({ stranded: findings }) as unknown as PreparedRoot;
  const steps = (activate: boolean, more: Partial<Situation> = {}) =>
    stepsIn(
      situationOf([A, B], { roots, prepared: preparedWith([]), ...more }),
      {},
      ROOT_RULES.rotate({ epoch: 1, activate, isPrepared: true, wasHeld: false }),
    );
  const PREPARATION = ['create-root', 'register-root', 'secure-root'];

  it('activates only on request, and after the backup', () => {
    expect(steps(false)).toEqual([...PREPARATION, 'hold: not-requested']);
    expect(steps(true)).toEqual([...PREPARATION, 'await-followers', 'activate']);
  });

  it('needs every replica, and no machine that is leaving', () => {
    expect(steps(true, { findings: [finding('DOWN', 'c', '')] })).toEqual(['hold: not-whole']);
    const findings = [finding('NOT_RETIRED', 'old', '')];
    expect(steps(true, { findings })).toEqual(['hold: not-retired']);
    expect(steps(true, { findings, without: ['old'] })).toContain('activate');
  });

  it('needs a verified root', () => {
    expect(steps(true, { roots: [rootOf(0)] })).toEqual(['create-root', 'hold: unverified-root']);
  });

  it('strands no application that could stay', () => {
    const [prepared, allowed] = [preparedWith(stranded), policyOf(['a', 'b'])];
    expect(steps(true, { prepared, allowed: { ...allowed, canStay: true } }).at(-1)).toBe('hold: stranded');
    expect(steps(true, { prepared, allowed }).at(-1)).toBe('activate');
  });
});

describe('the root after a leak', () => {
  const [C, D] = [waiting('c'), waiting('d')];
  const steps = (situation: Situation, activate = true, waits = {}) =>
    stepsIn(situation, waits, ROOT_RULES.replaceRoot(1, activate));

  it('is made by one new machine, once the policy has them all', () => {
    expect(steps(situationOf([C, D]))[0]).toBe('create-root-after-leak c');
    const waits = { 'allow-kms d': waitOf('ALLOW_KMS', 'd') };
    expect(steps(situationOf([C, D], {}, ['d']), true, waits)).toEqual(['allow-kms d', 'hold: waits']);
  });

  it('reaches no other machine before its activation, which needs a request', () => {
    const situation = situationOf([A, D], { roots });
    expect(steps(situation, false)).toEqual(['hold: not-requested-after-leak']);
    expect(steps(situation)).toEqual(['activate-after-leak', 'join d', 'retire-old-machines']);
    expect(steps({ ...situation, newestServed: 1 }, false)).toEqual(steps(situation));
  });

  it('is taken from no machine that had keys before, and is not made twice', () => {
    expect(steps(situationOf([A, D]))).toEqual(['hold: spoiled-disk']);
    expect(steps(situationOf([C, D], { roots, newestServed: 1 }))).toEqual(['hold: root-lost']);
  });

  it('needs machines that match the file', () => {
    expect(steps(situationOf([C, D], { changedKeys: ['machine.image'] }))).toEqual(['hold: changed-settings']);
  });
});
