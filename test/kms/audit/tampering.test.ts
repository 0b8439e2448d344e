import * as fc from 'fast-check';
import { afterAll, expect, it } from 'vitest';
import { LogCheck, type LogReport } from '../../../src/kms/audit/verify-log.ts';
import { linesOf, rehashed, textOf } from '../../support/kms/audit-files.ts';
import { newDirectory, openLog, releaseTo, root } from '../../support/kms/audit-log.ts';

// Three runs of a KMS over several files; the last one is killed before it signs.
const directory = newDirectory(afterAll);
for (let run = 0; run < 3; run++) {
  const { audit } = await openLog(directory, undefined, 8192);
  for (let call = 0; call < 5; call++) await audit.append(releaseTo(`call ${run}.${call}`));
  await audit.close();
}
const original = linesOf(directory).slice(0, -1);

function verify(text: string): LogReport {
  const check = new LogCheck({ root, checkpoints: [], isPartial: false });
  const files = text.split(/^(?=.*"segment":)/m);
  for (const [i, file] of files.entries()) check.file(`file ${i}`, Buffer.from(file), i === files.length - 1);
  return check.report();
}

const change = fc.record({
  kind: fc.constantFrom('edit', 'delete', 'swap', 'copy', 'truncate', 'add a release', 'unsign'),
  line: fc.nat(original.length - 1),
  other: fc.nat(9999),
  text: fc.constantFrom('', '0', 'f', '"', ' ', '\n', '\r', '\0'),
});

function apply(
  lines: string[],
  { kind, line, other, text }: typeof change extends fc.Arbitrary<infer T> ? T : never,
): string[] {
  const [mine, theirs] = [lines[line], lines[other % lines.length]];
  if (mine === undefined || theirs === undefined) return lines;
  switch (kind) {
    case 'edit':
      return lines.with(line, mine.slice(0, other % mine.length) + text + mine.slice((other % mine.length) + 1));
    case 'delete':
      return lines.toSpliced(line, 1 + (other % 10));
    case 'swap':
      return lines.with(line, theirs).with(other % lines.length, mine);
    case 'copy':
      return lines.toSpliced(line, 0, theirs);
    case 'truncate':
      return lines.slice(0, line);
    case 'add a release':
      return lines.with(line, mine.replace(',"hash":', ',"release":"GetKey","hash":'));
    case 'unsign':
      return lines.filter((each, at) => at < line || !each.includes('"checkpoint"'));
  }
}

it('any change to a log fails verification, or lies after the position that the verdict names', async () => {
  const seen = { failed: 0, passed: 0 };
  await fc.assert(
    fc.property(fc.array(change, { minLength: 1, maxLength: 4 }), fc.boolean(), (changes, rehash) => {
      const changed = changes.reduce(apply, original);
      const lines = rehash ? rehashed(changed) : changed;
      const { problems, signedThrough, unsigned } = verify(textOf(lines));
      seen[problems.length > 0 ? 'failed' : 'passed']++;
      if (problems.length > 0) return;
      const signed = signedThrough?.record ?? 0;
      expect(signed).toBeGreaterThan(0);
      expect(lines.slice(0, signed)).toEqual(original.slice(0, signed));
      // Every release after that position is in the range named as unsigned.
      expect(lines.slice(signed, (unsigned?.first ?? Infinity) - 1).join()).not.toContain('"release"');
    }),
    { seed: 1, numRuns: 1000 },
  );
  expect(Math.min(seen.failed, seen.passed)).toBeGreaterThan(100);
});

it('a log verifies wherever a crash interrupts a write after the first', async () => {
  const text = textOf(original);
  await fc.assert(
    fc.property(fc.integer({ min: textOf(original.slice(0, 3)).length, max: text.length }), (length) => {
      expect(verify(`${text.slice(0, length)}\0\0\0`).problems).toEqual([]);
    }),
    { seed: 1, numRuns: 200 },
  );
});
