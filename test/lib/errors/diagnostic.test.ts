import { expect, it } from 'vitest';
import { diagnosed, diagnosticsIn, FACTS } from '../../../src/lib/errors/diagnostic.ts';

it('writes the example of the specification', () => {
  expect(diagnosed('nothing', 'ROOT_WENT_BACK', { root_epoch: 0 })).toBe('nothing [ROOT_WENT_BACK root_epoch=0]');
});

it.each(['', 'https://[::1]:8000/', 'a b] [ROOT_MISSING]', '100%41', 'bücher=\n𝄞'])('carries the value %j', (url) => {
  const text = diagnosed('a peer', 'PEER_SERVED_NEXT_ROOT', { url });
  expect(diagnosticsIn(text)).toEqual([{ code: 'PEER_SERVED_NEXT_ROOT', facts: { url } }]);
});

it('can read every code with its facts', () => {
  for (const [code, names] of Object.entries(FACTS)) {
    const facts = Object.fromEntries(names.map((name) => [name, '1']));
    expect(diagnosticsIn(diagnosed('text', code as 'ROOT_WENT_BACK', facts as never))).toEqual([{ code, facts }]);
  }
});

it('lists each diagnostic once, also an unknown one, and nothing else in brackets', () => {
  const texts = ['a [ROOT_MISSING]; b [LATER_CODE n=%ff]', 'c [ROOT_MISSING] [core.backup] [ABCD] [FE80::1]'];
  expect(diagnosticsIn(...texts)).toEqual([
    { code: 'ROOT_MISSING', facts: {} },
    { code: 'LATER_CODE', facts: { n: '\ufffd' } },
  ]);
});
