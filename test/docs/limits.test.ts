import { readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { expect, test } from 'vitest';
import { readFleetFile } from '../../src/cli/shared/fleet-file/fleet-file.ts';
import { scratch } from '../support/native/addon.ts';

const page = readFileSync(join(import.meta.dirname, '../../docs/reference/limits.md'), 'utf8');

test('the page states the size above which fleet.toml is refused', async () => {
  const bytes = Number(/^\| `fleet\.toml` \| (\d+) KiB/m.exec(page)?.[1]) * 1024;
  const file = join(await scratch(), 'fleet.toml');
  writeFileSync(file, '#'.repeat(bytes + 1));
  expect(() => readFleetFile(file)).toThrow(`larger than ${bytes} bytes`);
});
