import { mkdirSync, symlinkSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { expect, it } from 'vitest';
import { paste, startDev } from '../support/bin/dev.ts';
import { scratch } from '../support/native/addon.ts';
import { root } from '../support/packed-package.ts';
import { blocksOf } from '../support/page.ts';

it('the program for a development system gets a key', async () => {
  const home = await scratch();
  await startDev(home);
  mkdirSync(join(home, 'node_modules/@dstack'), { recursive: true });
  symlinkSync(root, join(home, 'node_modules/dstack-node'));
  symlinkSync(join(root, 'sdk/typescript'), join(home, 'node_modules/@dstack/sdk'));
  const program = blocksOf('docs/guides/kms-client.md').find(({ language }) => language === 'js');
  writeFileSync(join(home, 'key.mjs'), program?.text ?? '');
  expect(paste(home, [`. ~/.dstack-dev/env; '${process.execPath}' ~/key.mjs`]).join('')).toMatch(/^32\s*$/);
});
