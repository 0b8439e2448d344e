import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import * as fc from 'fast-check';
import { expect, it } from 'vitest';
import { valueWarnings } from '../../../src/cli/env/value-warnings.ts';
import { asDelivered } from '../../../src/cli/dev/containers/environment-file.ts';
import { dotenvEntries, parseDotenv } from '../../../src/lib/encoding/dotenv.ts';
import { composeConfig, needsCompose } from '../../support/cli/real-compose.ts';
import { scratch } from '../../support/native/addon.ts';

const warningsOf = (text: string): string[] => valueWarnings(dotenvEntries(text), text);

const ALIKE = [
  "'hunter$$2 ${B}'",
  'hunter#2 # note',
  'hunter$',
  '5$1',
  '"hunter\\$B \\" \\d"',
  ' " a " # note',
  '#fff',
  '',
  'a\\b',
];
const OTHERWISE = [
  'hunter$$2',
  'a${B}hunter',
  '"${B:-hunter}"',
  '$B',
  '`hunter`',
  '"hunter\\b"',
  '"\\0101"',
  ' # hunter',
  'hunter\t# note',
  '"a\r\nb"',
];

it.each(ALIKE)('has nothing to say of A=%s', (written) => {
  expect(warningsOf(`A=${written}\n`)).toEqual([]);
});

it.each([...OTHERWISE, "'hunter\\'"])('says that Compose reads A=%j otherwise, without the value', (written) => {
  expect(warningsOf(`A=${written}\n`)[0]).toMatch(/^A: (?!.*hunter).*Compose/);
});

it('warns of exactly the lines that Compose reads otherwise', { timeout: 60_000 }, async (context) => {
  needsCompose(context, 'the warnings of dstack env seal');
  const cwd = await scratch();
  const lines = [...ALIKE, ...OTHERWISE].map((written, at) => `V${at}=${written}\n`);
  writeFileSync(join(cwd, 'values'), lines.join(''));
  const { environment } = composeConfig('services: {a: {image: a, env_file: values}}', cwd).services.a;
  const differ = lines.filter((line, at) => parseDotenv(line).get(`V${at}`) !== environment[`V${at}`]);
  expect(lines.filter((line) => /Compose/.test(warningsOf(line).join()))).toEqual(differ);
});

it('warns of every value that the boot flow changes', async () => {
  const values = fc.string({ unit: fc.constantFrom(...'an \\"\'$`\n\r#\t'), maxLength: 5 });
  const isAnnounced = (value: string): boolean => {
    const delivered = asDelivered(new Map(Object.entries({ A: value, B: 'b' })));
    const isWhole = delivered.get('A') === value && delivered.get('B') === 'b';
    const isWarned = valueWarnings([{ name: 'A', value, written: "''" }], '').length > 0;
    // A backslash before a quote ends the quoting. What follows decides whether the value happens to survive.
    return value.includes('\\"') ? isWarned : isWhole !== isWarned;
  };
  await fc.assert(fc.property(values, isAnnounced), { seed: 1, numRuns: 3000 });
  expect(warningsOf('PEM="a\nb"\nB="c\\nd"')).toEqual([
    expect.stringMatching(/^PEM, B: on a machine.*line break.*base64/),
  ]);
});

it('warns of a character that stops the boot flow', () => {
  expect(warningsOf('A=a\uffff')).toEqual([expect.stringContaining('A: systemd refuses one of its characters')]);
  expect(() => asDelivered(new Map([['A', 'a\uffff']]))).toThrow('systemd refuses a character of A');
});
