import { expect, it } from 'vitest';
import { bench } from '../support/bench.ts';

it('the part audit has the rows of fetching and exporting a log, with their bounds', async () => {
  const { stdout, bounds } = await bench('audit', '--scale', '0.01');
  expect(bounds).toEqual({
    'audit verify --admin : of a folder': 2.5,
    'audit verify --admin, connections': 1,
    'audit export --since, bytes of a hundredth : of all': 0.2,
    'audit verify of a folder, ten times the records': 10,
    'audit verify --admin, ten times the records': 10,
    'first fleet backup, ten times the records': 10,
  });
  expect(stdout).toMatch(/^audit verify --admin, connections +9\.00 /m);
  expect(stdout).toMatch(/^first fleet backup : audit verify of a folder +\d/m);
  expect(stdout).toMatch(/^audit export --since of a folder : without it +\d/m);
}, 180_000);
