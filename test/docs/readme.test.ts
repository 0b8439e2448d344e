import { copyFileSync, readFileSync, symlinkSync } from 'node:fs';
import { join } from 'node:path';
import { expect, it, onTestFinished } from 'vitest';
import { scratch } from '../support/native/addon.js';
import { blocksOf, follow } from '../support/page.js';

const checkout = join(import.meta.dirname, '../..');

it('the README leads to a quote with curl, a key with the SDK, and the checks', async () => {
  // Imports resolve here as in a clone, and the example is not written into the checkout.
  const folder = await scratch();
  copyFileSync(join(checkout, 'package.json'), join(folder, 'package.json'));
  for (const name of ['dist', 'node_modules']) symlinkSync(join(checkout, name), join(folder, name));
  const own = { '-- --once': '--once', 'npm start': `npm --prefix ${checkout} start -- --kms-port 0 --agent-port 0` };
  onTestFinished(await follow('README.md', { folder, env: { HOME: folder }, own }));
}, 180_000);

it("the README's lines of the proto are the agent's", () => {
  const proto = readFileSync(join(checkout, 'proto/dstack/guestagent/v1/guest_agent.proto'), 'utf8');
  const shown = blocksOf('README.md').find(({ language }) => language === 'proto');
  const lines = shown?.text.trim().split('\n') ?? [];
  expect(lines).toContain('service GuestAgent {');
  expect(proto.split('\n')).toEqual(expect.arrayContaining(lines));
});

it("the README's handler is the agent's", () => {
  const source = readFileSync(join(checkout, 'src/guest-agent/handlers/guest-agent.ts'), 'utf8');
  const shown = blocksOf('README.md').find(({ language }) => language === 'ts');
  expect(shown?.text).toMatch(/^sign: /);
  expect(source.replaceAll('\n  ', '\n')).toContain(shown?.text);
});
