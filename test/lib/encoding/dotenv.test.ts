import { parseEnv } from 'node:util';
import * as fc from 'fast-check';
import { expect, it } from 'vitest';
import { parseDotenv } from '../../../src/lib/encoding/dotenv.ts';

const USUAL =
  '# keys\n\nexport A=1\nB = two words # note\nC="x # y\\nz"\nD=\'$HOME\\n\'\nE=\nPEM="a\n\nb=="\nF=`"\'`\nA=世界==';

it.each([
  ['LF', Buffer.from(USUAL)],
  ['BOM and CRLF', Buffer.from(`\ufeff${USUAL.replaceAll('\n', '\r\n')}`)],
])("agrees with Node's parser: %s", (_name, file) => {
  expect(Object.fromEntries(parseDotenv(file))).toEqual({ ...parseEnv(USUAL) });
});

it.each([
  ['A=pass#word', 'pass#word'],
  ['A=#fff', '#fff'],
  ['A= # none', ''],
  ['A=$(id) $B', '$(id) $B'],
  [String.raw`A="\"C:\\new\dir\"" # path`, String.raw`"C:\new\dir"`],
])('reads %s', (line, value) => {
  expect(parseDotenv(line).get('A')).toBe(value);
});

it.each(['hunter2', 'B="hunter2', "B='hunter'2", 'B: hunter2', 'B=“hunter2”', 'B-1=hunter2'])(
  'refuses %s by position',
  (line) => {
    expect(() => parseDotenv(`A=1\n${line}`)).toThrow(/^(?!.*hunter).*line 2, column/);
  },
);

it('any text survives double quotes', async () => {
  const text = fc.string({ unit: fc.constantFrom(...'"\'\\\n #$=n\t世') });
  const survives = (value: string): void =>
    void expect(parseDotenv(`A="${value.replaceAll(/["\\]/g, String.raw`\$&`)}"`).get('A')).toBe(value);
  await fc.assert(fc.property(text, survives), { seed: 1, numRuns: 500 });
});

it.each([
  ['a.b=hunter2', 'a name may have only'],
  ['1A=hunter2', 'cannot begin with a digit'],
  ['A: hunter=2', 'not a colon'],
  ['hunter2', 'a name needs ='],
  ['=hunter2', 'the name before = is missing'],
  ['// hunter2', 'a comment begins with #'],
  ['A\u200b=hunter2', 'invisible character'],
  [String.raw`A='hunter\'2'`, 'a backslash escapes a quote only in double quotes'],
  ['A=-----BEGIN KEY-----\nhunter+2==', 'several lines'],
])('names the mistake in %j', (text, reason) => {
  expect(() => parseDotenv(text)).toThrow(new RegExp(`^(?!.*hunter).*${reason}`));
});

it('refuses a file of more than 1 MiB', () => {
  expect(() => parseDotenv('A='.padEnd(2 ** 20 + 1, 'a'))).toThrow('is larger than 1 MiB');
});
