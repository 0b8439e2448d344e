import { expect, it } from 'vitest';
import { bench } from '../support/bench.js';

it('judges the CPU of one verification by the installed command', async () => {
  const { bounds } = await bench('--verify-command', '--seconds', '0.1');
  expect(bounds).toEqual({ 'CPU of dstack verify : node -e 0': 8 });
});

it('gives keys to every machine of a storm, and judges their cost and the health of the KMS', async () => {
  const { stdout, bounds } = await bench('--verify-storm', '--clients', '50', '--seconds', '0.1');
  expect(stdout.match(/all 50 got their keys/g)).toHaveLength(2);
  expect(bounds).toEqual({
    'CPU for each machine, 50 : 5': 1.1,
    'ms of /health during a storm of 50, p99': expect.toSatisfy((ms: number) => ms >= 10),
  });
}, 180_000);
