import { expect, it } from 'vitest';
import { mergedRecords, readSentRecord, servedUpTo, writeSentRecord } from '../../../src/kms/epochs/served-record.ts';
import { hashesOf } from '../../../src/kms/keys/keyring.ts';
import { rootsOf } from '../../support/kms/held-roots.ts';

const held = (letters: string) => hashesOf(rootsOf(letters));
const recordOf = (letters: string, apps: readonly number[], oldestRootEpoch = 0) => ({
  ...servedUpTo(held(letters), letters.length - 1),
  oldestRootEpoch,
  appEpochs: new Map(apps.map((epoch, at) => [String(at).padStart(40, '0'), epoch])),
  leaks: new Map([['0'.repeat(40), { appEpoch: (apps[0] ?? 1) - 1, versions: ['ab'.repeat(8)] }]]),
});

it('a record is read only with its own roots', () => {
  const text = writeSentRecord(recordOf('AB', [3]), held('AB'));
  expect(readSentRecord(text, held('ABC'))).toEqual(recordOf('AB', [3]));
  for (const letters of ['A', 'AX']) expect(() => readSentRecord(text, held(letters))).toThrow('of other roots');
  expect(() => readSentRecord('{}', held('A'))).toThrow('damaged');
});

it('a record that is too large is cut, and says so', () => {
  const text = writeSentRecord(recordOf('A', Array(10_001).fill(0xffff_ffff)), held('A'));
  expect(readSentRecord(text, held('A'))).toMatchObject({
    isPartial: true,
    appEpochs: { size: 9_997 },
    leaks: { size: 1 },
  });
  expect(JSON.stringify(JSON.stringify(text)).length, 'in a backup, in a request').toBeLessThan(700_000);
});

it('a received record lowers no epoch, and replaces no served root', () => {
  const [one, other] = [recordOf('AB', [1, 5], 1), recordOf('ABC', [2, 4])];
  expect(mergedRecords(one, other)).toEqual(recordOf('ABC', [2, 5], 1));
  expect(mergedRecords(other, one)).toEqual(recordOf('ABC', [2, 5], 1));
  expect(mergedRecords(one, recordOf('AXC', [2]))).toEqual(recordOf('AB', [2, 5], 1));
  expect(mergedRecords(one, recordOf('X', [2]))).toEqual(one);
});

it('a merge keeps the higher revision of each policy', () => {
  const [low, high] = [1, 2].map((number) => ({ number, hash: String(number).repeat(64) }));
  const having = (policyRevisions: object) => ({ ...recordOf('A', [1]), policyRevisions: { ...policyRevisions } });
  const [one, other] = [having({ file: high, a: low, b: low }), having({ file: low, a: high })];
  for (const merged of [mergedRecords(one, other), mergedRecords(other, one)])
    expect(merged.policyRevisions).toEqual({ file: high, a: high, b: low });
});
