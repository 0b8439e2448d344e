import { expect, it } from 'vitest';
import { bench, CHECKOUT } from '../support/bench.ts';

const growthOf = (...names: readonly string[]): Record<string, number> =>
  Object.fromEntries(names.map((name) => [`${name}, large : small`, 10]));

const POLICY_BOUNDS = {
  ...growthOf('policy allow', 'policy revoke', 'policy stay', 'policy serve after an edit'),
  'policy revoke in a long list : policy list': 3,
};

it('the part policy bounds the CPU and the memory of an edit by those of another version', async () => {
  const { bounds } = await bench('policy', '--scale', '0.01', '--against', CHECKOUT);
  expect(bounds).toEqual({
    ...POLICY_BOUNDS,
    'policy allow, large : other version, CPU': 0.5,
    'policy allow, large : other version, memory': 0.5,
    'policy revoke, large : other version, CPU': 0.5,
    'policy revoke, large : other version, memory': 0.5,
  });
}, 180_000);

it('without another version, both parts keep their other bounds', async () => {
  const { stdout, bounds } = await bench('policy', 'fleet', '--scale', '0.01');
  expect(stdout).toContain('Nothing was compared with another version');
  const commands = ['allow of all', 'status', 'apply with nothing to do', 'allow of one', 'rotate', 'revoke of all'];
  expect(bounds).toEqual({ ...POLICY_BOUNDS, ...growthOf(...commands.map((name) => `fleet ${name}`)) });
}, 300_000);
