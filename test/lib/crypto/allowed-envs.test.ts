import { expect, it } from 'vitest';
import { allowedEntries, checkNames, checkValues } from '../../../src/lib/crypto/sealed-env/allowed-envs.ts';
import { parseValueRule } from '../../../src/lib/crypto/sealed-env/value-rule.ts';

const check = (entries: unknown[], values: Record<string, string>) => (): void => {
  for (const one of [checkNames, checkValues]) one(new Map(Object.entries(values)), allowedEntries(entries));
};

it.each<[string, string[], string[]]>([
  [
    'int',
    ['0', '-3', `${2n ** 127n - 1n}`, `${-(2n ** 127n)}`],
    ['', '-0', '+1', '01', '1.0', '1e3', '1\n', `${2n ** 127n}`],
  ],
  ['int(1..=1024)', ['1', '1024'], ['0', '1025', ' 80']],
  ['int(2<..<5|9|20..)?', ['', '3', '4', '9', '20'], ['2', '5', '10', '19']],
  ['float(..<0|0.25<..=1)', ['-0.1', '0.25000000000000000001', '1.00'], ['0', '-0.0', '0.250', '1.01', '.5', '1.']],
  ['float', ['9'.repeat(64)], ['9'.repeat(65), 'NaN']],
  ['/main|test/', ['main', 'test'], ['', 'mainnet', 'a test', 'main\n', 'MAIN']],
  ['/^https://[^/]+\\.com/.*$/', ['https://a.com/\r'], ['https://a/.com/', 'https://aXcom/', 'https://a.com/\n']],
  ['/[a-c_-]{2,3}(?:\\x41{2})?b{1,}?/', ['a-b', 'c_aAAbb'], ['ab', 'aaaab', 'aaAb', 'adb']],
  ['/\\d\\w\\s./', ['٣é\u0085😀'], ['aé a', '1- a', '1a\ufeffa']],
  ['/\\D[^\\w]/', ['a-'], ['٣-', 'aé']],
  ['/(?is)a.[^b]/', ['A\nc'], ['a\nB']],
  ['/a$b|c^d|(|e)*/', ['', 'ee'], ['ab', 'cd']],
  [String.raw`/\b\pL+\b.?\B/`, ['é-', 'aß.'], ['é', '1-', 'ab']],
  [String.raw`/\<a\> \b{start}b\b{end-half}.*/`, ['a b', 'a b-'], ['a bc']],
  ['/[[:alpha:]][[:^digit:][:punct:]]/', ['aé', 'Z!'], ['éa', 'a1']],
  [String.raw`/[\p{Greek}&&\p{Lu}][a-z--aeiou][a-c~~b-d]/`, ['Ωba', 'Δzd'], ['ωba', 'Ωaa', 'Ωbb']],
  [String.raw`/\p{sc!=latin}\P{lowercase letter}[]-][-a]/`, ['αB]-', '11-a'], ['aB]-', 'αb]-']],
  ['/(?P<first>a)(?<second>b)+*/', ['a', 'abb'], ['b']],
  ['/a(?i)k|b(?-i:c)(?-u:s)/', ['aK', 'a\u212a', 'BcS'], ['AK', 'BCs', 'bc\u017f']],
  ['/(?x) a \\  # a comment\n [b c] \\u{e9} \\U0001F600/', ['a bé😀'], ['a  é😀', 'abé😀']],
  [String.raw`/(?mR)a$\s+^b./`, ['a\r\nbc', 'a\rbc'], ['a bc', 'a\nb\r']],
  [String.raw`/(?-u)\w\d/`, ['a1'], ['é1', 'a٣']],
])('applies %s', (text, accepted, refused) => {
  expect([...accepted, ...refused].filter(parseValueRule(text))).toEqual(accepted);
});

it.each([
  ...',text,int ,int(),int(1..9),int(2..=1),int(1<..<2),int(0.5),int??,/,/a/i'.split(','),
  ...String.raw`a)|(b (a [a [] [b-a] a{2,1} a{ *a (?=a)a (a)\1 \p{Nope} (?z)a (?ii)a (?<n>a)(?<n>b) (?-u:.) (?x)a#b \x{d800} [\b] [\d-z] [a${'~~a'.repeat(40)}] ((){999}){999}`
    .split(' ')
    .map((pattern) => `/${pattern}/`),
  `/${'('.repeat(40)}${')'.repeat(40)}/`,
  `/${'a'.repeat(4095)}/`,
])('refuses by name the rule %#, also beside a bare name', (rule) => {
  expect(check(['A', `A: ${rule}`], { A: 'a' })).toThrow('cannot be checked: allowed_envs has the rule "A: ');
});

it.each([{ A: 'int' }, 'A : int?'])('does not pass over the entry %j', (entry) => {
  expect(check(['A', entry], { A: 'a' })).toThrow('does not begin with a name');
});

it('demands every rule of a name, takes what is not set for empty, and quotes no value', () => {
  const entries = ['A', 'A:int(1..)', 'A:  int(..=5)', 'B: int?', 'C'];
  expect(check(entries, { A: '5' })).not.toThrow();
  expect(check(entries, { A: '5', B: '1' })).not.toThrow();
  expect(check(entries, { A: '0' })).toThrow('breaks the rule "A:int(1..)"');
  expect(check(entries, { A: '777' })).toThrow(/^has a value of A that breaks [^7]*$/);
  expect(check(entries, {})).toThrow('does not set A');
  expect(check(entries, { A: '5', D: '' })).toThrow('sets D');
});

it('does not backtrack, and bounds its work', () => {
  const A = 'a'.repeat(131_072);
  expect(check(['A: /(a+)+/'], { A })).not.toThrow();
  expect(check(['A: /(a+)+b/'], { A })).toThrow('breaks');
  expect(check(['A: /(a*){2000}/'], { A })).toThrow('too long');
});
