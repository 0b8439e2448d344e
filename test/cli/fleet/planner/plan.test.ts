// The planner is pure, so each need of a step is shown by two situations that differ only in that need.
import { describe, expect, it } from 'vitest';
import { finding } from '../../../../src/cli/fleet/finding.ts';
import { plan } from '../../../../src/cli/fleet/planner/plan.ts';
import { RULES } from '../../../../src/cli/fleet/planner/rules.ts';
import type { Situation } from '../../../../src/cli/fleet/planner/situation.ts';
import type { Replica } from '../../../../src/cli/fleet/state/replicas.ts';
import { held, replica, rootOf } from '../../../support/fleet/pictures.ts';
import {
  A,
  B,
  entryOf,
  policyOf,
  serving,
  situationOf,
  stepsIn,
  VERSION,
  waiting,
  waitOf,
} from '../../../support/fleet/situations.ts';

const NO_ROOT = { roots: [], allowed: policyOf([], []) };

it('has nothing to do for a fleet that matches its file', () => {
  expect(stepsIn(situationOf([A, B]))).toEqual([]);
});

describe('describe and deploy', () => {
  const entries = ['a', 'b', 'c'].map(entryOf);

  it('need a verified root, except for the first machine', () => {
    expect(stepsIn(situationOf([], { ...NO_ROOT, entries }))).toEqual(['describe a']);
    expect(stepsIn(situationOf([waiting('a', null)], { ...NO_ROOT, entries }, ['a']))).toEqual(['allow-kms a']);
    expect(stepsIn(situationOf([A], { entries }))).toEqual(['describe b c']);
    const allowed = policyOf(['a'], ['another root']);
    expect(stepsIn(situationOf([A], { entries, allowed }))).toEqual(['hold: unverified-root']);
  });

  it('close a machine without keys', () => {
    const presence = new Map([['b', 'open' as const]]);
    expect(stepsIn(situationOf([A, waiting('b')], { presence }))).toEqual(['bring b closed', 'join b']);
  });
});

describe('allowing a KMS', () => {
  it('needs its identity', () => {
    const unverified = { ...waiting('b'), state: 'unverified', code: 'DOWN', why: '', measurement: null } as const;
    expect(stepsIn(situationOf([A, unverified], {}, ['b']))).toEqual(['bring b closed']);
    expect(stepsIn(situationOf([A, waiting('b')], {}, ['b']))).toEqual(['allow-kms b']);
  });

  it('shares one change with all else that is due', () => {
    const more: Partial<Situation> = {
      roots: [{ ...rootOf(0), attestation: '00' }],
      allowed: policyOf(['a'], []),
      creations: [{ kind: 'create-app', name: 'web' }],
    };
    expect(stepsIn(situationOf([A, waiting('b'), waiting('c')], more, ['b', 'c']))).toEqual([
      'register-root, allow-kms b, allow-kms c, create-app web',
    ]);
  });

  it('is not repeated for one that has left the policy', () => {
    expect(stepsIn(situationOf([A, B], { allowed: policyOf(['a']) }))).toEqual(['hold: no-longer-allowed']);
  });
});

describe('the bootstrap', () => {
  const first = waiting('a', null);

  it('needs a machine that is allowed', () => {
    expect(stepsIn(situationOf([first], { roots: [], allowed: policyOf(['a'], []) }))).toEqual(['bootstrap a']);
    expect(stepsIn(situationOf([first], NO_ROOT, ['a']))).not.toContain('bootstrap a');
  });

  it.each<[string, Replica, Partial<Situation>]>([
    ['the policy has a root', first, { allowed: policyOf(['a']) }],
    ['the policy has another KMS', first, { allowed: policyOf(['a', 'other'], []) }],
    ['a machine pins a root', waiting('a'), {}],
    ['a replica is to be adopted', first, { hasAdoptedEntry: true }],
  ])('makes no root if %s', (_, machine, more) => {
    const situation = situationOf([machine], { roots: [], allowed: policyOf(['a'], []), ...more });
    expect(stepsIn(situation)).toEqual(['hold: second-root']);
  });
});

describe('a join', () => {
  it('needs both machines allowed', () => {
    expect(stepsIn(situationOf([A, waiting('b')]))).toEqual(['join b']);
    expect(stepsIn(situationOf([A, waiting('b')], {}, ['b']))).not.toContain('join b');
    expect(stepsIn(situationOf([A, waiting('b')], { allowed: policyOf(['b']) }))).toEqual(['hold: no-longer-allowed']);
  });

  it('needs the holders without a source', () => {
    const findings = [finding('KEYS_LOST', 'b', '')];
    expect(stepsIn(situationOf([waiting('b')], { findings }))).toEqual(['hold: needs-holders']);
  });

  it('moves no key while an address leads to a wrong machine', () => {
    const findings = [finding('OTHER_MACHINE', 'a', '')];
    expect(stepsIn(situationOf([A, waiting('b')], { findings }))).toEqual(['hold: faults']);
  });
});

describe('a machine that differs from the file', () => {
  const differing = ['b'];

  it('makes no root, and gets none', () => {
    const first = { roots: [], allowed: policyOf(['b'], []), differing };
    expect(stepsIn(situationOf([waiting('b', null)], first))).toEqual([]);
    expect(stepsIn(situationOf([A, waiting('b')], { differing }))).toEqual([]);
    const ahead = replica('a', { isAdopted: false, measurement: 'a' }, { roots: held('current', 'registered') });
    expect(stepsIn(situationOf([ahead, B], { differing }))).toEqual([]);
  });

  it('is not deployed again', () => {
    const down = { ...waiting('b'), state: 'down', code: 'DOWN', why: '' } as const;
    const presence = new Map([['b', 'absent' as const]]);
    expect(stepsIn(situationOf([A, down], { presence }))).toEqual(['bring b closed']);
    expect(stepsIn(situationOf([A, down], { presence, differing }))).toEqual([]);
  });

  it('hands its root over if it has the only copy, and other holders', () => {
    const alone = { presence: new Map([['b', 'closed' as const]]), differing, hasTwoCopies: false, canBackUp: false };
    expect(stepsIn(situationOf([B], alone))).toEqual([]);
    expect(stepsIn(situationOf([B, waiting('c')], alone))[0]).toBe('bring b open');
  });
});

it('takes no machine for absent while the platform gives no answer about it', () => {
  const down = { ...waiting('b'), state: 'down', code: 'DOWN', why: '' } as const;
  expect(stepsIn(situationOf([A, down], { unanswered: [finding('NOT_CHECKED', 'b', '')] }))).toEqual([
    'hold: unanswered',
  ]);
  const retired = { unanswered: [finding('NOT_CHECKED', 'old', '')] };
  expect(stepsIn(situationOf([A, waiting('b')], retired))).toEqual(['join b', 'hold: unanswered']);
});

it('has a replica fetch a root only from a source that it reaches', () => {
  const ahead = replica('a', { isAdopted: false, measurement: 'a' }, { roots: held('current', 'registered') });
  expect(stepsIn(situationOf([ahead, B]))).toEqual(['fetch b']);
  const closed = { presence: new Map([['a', 'closed' as const]]), hasTwoCopies: false, canBackUp: false };
  expect(stepsIn(situationOf([ahead, B], closed))).toEqual([]);
});

it.each(['BACKUP_DUE', 'CONTROL_NOT_SAVED'] as const)('backs up after %s, if there are holders', (code) => {
  const findings = [finding(code, '', '')];
  expect(stepsIn(situationOf([A, B], { findings }))).toEqual(['back-up']);
  expect(stepsIn(situationOf([A, B], { findings, canBackUp: false }))).toEqual([]);
});

it('opens a replica only when its root has a second copy, and has not leaked', () => {
  const presence = new Map([['a', 'closed' as const]]);
  expect(stepsIn(situationOf([A], { presence }))).toEqual(['bring a open']);
  expect(stepsIn(situationOf([A], { presence, hasTwoCopies: false }))).toEqual(['back-up']);
  expect(stepsIn(situationOf([A], { presence, firstSafeEpoch: 1 }))).toEqual([]);
});

it('allows the first version only with two copies of the root, and after every replica', () => {
  const steps = (...given: Parameters<typeof situationOf>) =>
    stepsIn(situationOf(...given), { 'allow-version web': waitOf('ALLOW_VERSIONS') }, RULES.allow);
  const allowances = [VERSION];
  expect(steps([A, B], { allowances })).toEqual(['allow-version web']);
  expect(steps([A], { allowances, hasTwoCopies: false })).toEqual(['hold: one-copy']);
  expect(steps([A, B, waiting('c')], { allowances }, ['c'])).toEqual(['hold: set-up-open']);
});

describe('retiring a machine', () => {
  const unlisted = [serving('old')];

  it('needs two copies left', () => {
    expect(stepsIn(situationOf([A, B], { unlisted }))).toEqual(['retire old']);
    expect(stepsIn(situationOf([A], { unlisted }))).toEqual(['hold: too-few-to-retire']);
  });

  it('needs its names moved', () => {
    expect(stepsIn(situationOf([A, B], { unlisted }), { 'check-names a b': waitOf('NAME_NOT_POINTED') })).toEqual([]);
  });

  it('needs its names moved while a third replica is unready too', () => {
    const situation = situationOf([A, B], { unlisted, findings: [finding('NOT_READY', 'c', 'c is not ready')] });
    expect(stepsIn(situation, { 'check-names a b': waitOf('NAME_NOT_POINTED') })).toEqual([]);
  });

  it('is the only reason to move a name during an outage of a zone', () => {
    const outage = { without: ['c'], presence: new Map([['c', 'unknown' as const]]) };
    const takesNames = (more: Partial<Situation>): boolean =>
      plan(RULES.names, situationOf([A, B], { ...outage, ...more }), new Map()).length > 0;
    expect([takesNames({}), takesNames({ unlisted })]).toEqual([false, true]);
  });

  it('does not wait for a version', () => {
    const situation = situationOf([A, B], { unlisted, allowances: [VERSION] });
    expect(stepsIn(situation, { 'allow-version web': waitOf('ALLOW_VERSIONS') })).toEqual([
      'allow-version web',
      'retire old',
    ]);
  });
});
