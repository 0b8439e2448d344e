import { mkdirSync, symlinkSync } from 'node:fs';
import { join } from 'node:path';
import { it, onTestFinished } from 'vitest';
import { sparePort } from '../../src/cli/dev/free-port.js';
import { scratch } from '../support/native/addon.js';
import { root } from '../support/packed-package.js';
import { follow } from '../support/page.js';
import { requireProgram } from '../support/require-program.js';

it("both recipes admit the named application and no other, with mutualTls and with a peer's CA", async (context) => {
  for (const program of ['jq', 'openssl'] as const) requireProgram(context, program);
  const folder = await scratch();
  mkdirSync(join(folder, 'node_modules/@dstack'), { recursive: true });
  symlinkSync(join(root, 'sdk/typescript'), join(folder, 'node_modules/@dstack/sdk'));
  const [first, second] = [await sparePort(), await sparePort()];
  const own = {
    'dstack dev': 'dstack dev --kms-port 0 --agent-port 0',
    '(8443,': `(${first},`,
    ':8443/': `:${first}/`,
    '(8444,': `(${second},`,
    ':8444/': `:${second}/`,
  };
  onTestFinished(await follow('docs/guides/mutual-tls.md', { folder, env: { HOME: folder }, own }));
}, 120_000);
