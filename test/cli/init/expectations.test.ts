import { expect, it } from 'vitest';
import { expectations } from '../../../src/cli/init/expectations.ts';
import type { Target } from '../../../src/cli/init/target.ts';

const [OLD, NEW] = ['01'.repeat(32), '02'.repeat(32)];
const DEMANDS = { devices: ['03'.repeat(32)], mrAggregated: ['04'.repeat(32)], minimumTcbEvaluationNumber: 20 };

it.each([OLD, NEW])('keeps the demands that were added by hand, and warns of a stale measurement (%#)', (hash) => {
  const target = { isDevelopment: false, kmsRoot: null } as Target;
  const before = { expected: { composeHashes: [OLD], ...DEMANDS }, previous: null };
  const { expected, warnings } = expectations(hash, target, before, {
    osImage: [],
    keepPrevious: false,
    force: true,
    appId: '05'.repeat(20),
  });
  expect(expected).toMatchObject({ composeHashes: [hash], ...DEMANDS });
  expect(warnings.some((text) => text.includes('keeps mrAggregated'))).toBe(hash === NEW);
});
