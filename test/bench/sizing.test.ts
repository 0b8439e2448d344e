import { expect, it } from 'vitest';
import { bench } from '../support/bench.ts';

it('measures each service at both loads, and counts what a boot costs elsewhere', async () => {
  const figures: { name: string; callers: number }[] = JSON.parse(
    (await bench('--sizing', '--json', '--seconds', '0.02')).stdout,
  );
  const of = (call: string) => figures.filter(({ name }) => name === call);
  for (const call of ['agent Sign', 'KMS token for a new machine', 'Verifier POST /verify'])
    expect(of(call)).toMatchObject([32, 320].map((callers) => ({ callers, failures: 0 })));
  const atLeast = (least: number) => expect.toSatisfy((value: number) => value >= least);
  expect(of('KMS boot of a new machine')[0]).toMatchObject({
    perCall: { 'policy requests': atLeast(1), 'PCCS requests': 0, 'audit bytes': atLeast(500) },
  });
}, 180_000);
