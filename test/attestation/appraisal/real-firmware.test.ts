// `checkImage` on the logs that `npm test -- firmware` recorded. The simulator wrote none of their events.
import { globSync } from 'node:fs';
import { expect, it } from 'vitest';
import { CASES } from '../../support/firmware/cases.ts';
import { expectResult, readRecording, RECORDINGS } from '../../support/firmware/recording.ts';

it.each(CASES)('$release $name is $decision', (each) => expectResult(each, readRecording(each)));

it('has a case for every recording', () => {
  const expected = CASES.map(({ release, name }) => `${release}/${name}.bin`);
  expect(globSync('*/*.bin', { cwd: RECORDINGS }).toSorted()).toEqual(expected.toSorted());
});
