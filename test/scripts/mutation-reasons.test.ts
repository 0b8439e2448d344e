import { globSync, readFileSync } from 'node:fs';
import { expect, it } from 'vitest';
import { compareWithReasons, readReasons } from '../../scripts/mutation/reasons.ts';
import { KEY_AREAS, SCORED_AREAS } from '../../scripts/mutation/scope.ts';

it('a survivor without a reason is found, and so is a reason without a survivor', () => {
  const reasons = readReasons('a.ts\n  Why,\n  in two lines.\n    one\n    two\n\nb.ts\n  Why.\n    three\n', 'file');
  const survivors = ['one', 'three'].map((change) => ({ file: 'a.ts', change }));
  expect(compareWithReasons(survivors, reasons)).toEqual({
    unexplained: [{ file: 'a.ts', change: 'three' }],
    unused: [
      { file: 'a.ts', change: 'two' },
      { file: 'b.ts', change: 'three' },
    ],
  });
});

it.each([
  ['a.ts\n    one', 'file:2'],
  ['a.ts\n  Why.\n    one\n\n    two', 'file:5'],
  ['  Why.\n    one', 'file:1'],
  ['a.ts\n Why.', 'file:2'],
])('%j is no file of reasons', (text, place) => {
  expect(() => readReasons(text, 'file')).toThrow(place);
});

it('the scope names only files that exist, and the reasons only files of the areas that need reasons', () => {
  const patterns = Object.values({ ...KEY_AREAS, ...SCORED_AREAS }).flatMap(({ sources, tests }) => [
    ...sources,
    ...tests,
  ]);
  expect(patterns.filter((pattern) => globSync(pattern).length === 0)).toEqual([]);
  const inScope = globSync(Object.values(KEY_AREAS).flatMap(({ sources }) => sources));
  const reasons = globSync('scripts/mutation/reasons/*.txt').flatMap((file) =>
    readReasons(readFileSync(file, 'utf8'), file),
  );
  expect(reasons.filter(({ file }) => !inScope.includes(file))).toEqual([]);
});
