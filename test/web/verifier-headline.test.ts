import * as fc from 'fast-check';
import { expect, test } from 'vitest';
import type { EvidenceVerdict, Row, RowName } from '../../src/attestation/verdict/verdict.ts';
import { headlineOf } from '../../web/verifier/headline.ts';

const NEEDED: readonly RowName[] = ['evidence', 'firmware', 'challenge', 'application', 'operating system'];
const OTHERS: readonly RowName[] = ['revocation', 'debug mode', 'connection', 'KMS', 'GPUs', 'other evidence'];

/** Mostly passed, so that verdicts with one weak row are common. null leaves the row out. */
const result = fc.oneof(
  { arbitrary: fc.constant('passed' as const), weight: 12 },
  { arbitrary: fc.constantFrom('warning' as const, 'not checked' as const, null), weight: 1 },
);
const rarely = fc.nat(7).map((number) => number === 1);

test('a headline is short, and green only if nothing but the connection is open, on real hardware, now', async () => {
  const names = [...NEEDED, ...OTHERS];
  const property = fc.property(
    fc.tuple(...names.map(() => result)),
    rarely,
    rarely,
    (results, simulated, isOtherTime) => {
      const rows = names
        .map((name, at) => ({ name, result: results[at], detail: '' }))
        .filter((row) => row.result !== null);
      const verdict = { accepted: true, refusal: null, rows: rows as Row[], simulated } as unknown as EvidenceVerdict;
      const { state, headline } = headlineOf(verdict, isOtherTime);
      const open = rows.filter((row) => row.result !== 'passed').map((row) => `${row.name} ${row.result}`);
      const isComplete =
        NEEDED.every((name) => rows.some((row) => row.name === name)) &&
        open.every((row) => row === 'connection not checked');
      expect(state).toBe(isComplete && !simulated && !isOtherTime ? 'accepted' : 'unproven');
      expect(headline.startsWith('Simulated')).toBe(simulated);
      expect(headline.length).toBeLessThanOrEqual(40);
    },
  );
  await fc.assert(property, { seed: 1, numRuns: 2000 });
});
