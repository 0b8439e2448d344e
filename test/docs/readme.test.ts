import { execFileSync } from 'node:child_process';
import { join } from 'node:path';
import { expect, it, onTestFinished } from 'vitest';
import { sparePort } from '../../src/cli/dev/free-port.ts';
import { scratch } from '../support/native/addon.ts';
import { blocksOf, follow } from '../support/page.ts';

const checkout = join(import.meta.dirname, '../..');

it('the README leads to a key with curl, a verdict, and a key with the SDK', async () => {
  const folder = await scratch();
  const port = await sparePort();
  const own = {
    'npm start': `npm --prefix ${checkout} start -- --kms-port 0 --agent-port ${port}`,
    ':8090': `:${port}`,
    // The page shows the warning, which goes to standard error.
    'expect.json --dev': 'expect.json --dev 2>&1',
  };
  onTestFinished(await follow('README.md', { folder, env: { HOME: folder }, own }));

  const snippet = blocksOf('README.md').find(({ language }) => language === 'js')?.text;
  const shell = '. ~/.dstack-dev/env && node --input-type=module -e "$0"';
  const options = { cwd: checkout, env: { ...process.env, HOME: folder }, encoding: 'utf8' } as const;
  expect(execFileSync('bash', ['-c', shell, `${snippet}\nconsole.log(key.length);`], options)).toBe('32\n');
}, 180_000);
