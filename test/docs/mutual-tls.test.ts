import { existsSync, mkdirSync, symlinkSync } from 'node:fs';
import { join } from 'node:path';
import { parse } from 'smol-toml';
import { expect, it, onTestFinished } from 'vitest';
import { sparePort } from '../../src/cli/dev/free-port.ts';
import { parseAgentConfig } from '../../src/guest-agent/config/agent-config.ts';
import { configOf } from '../support/development-kms.ts';
import { IdentityFleet, TRUST_DOMAIN } from '../support/identity-fleet.ts';
import { scratch } from '../support/native/addon.ts';
import { root } from '../support/packed-package.ts';
import { blocksOf, follow } from '../support/page.ts';
import { requireProgram } from '../support/require-program.ts';

const PAGE = 'docs/guides/mutual-tls.md';

it("each recipe admits the named application and no other: mutualTls, curl and a peer's CA", async (context) => {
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
  onTestFinished(await follow(PAGE, { folder, to: 'Workload API', env: { HOME: folder }, own }));
}, 120_000);

it('the settings and commands for PEM files and for the KMS work', async () => {
  const fleet = new IdentityFleet();
  onTestFinished(() => fleet.stop());
  const settings = blocksOf(PAGE, 'Workload API').filter(({ language }) => language === 'toml');
  const { core, ...agent } = parse(settings.map(({ text }) => text).join(''));
  expect(parseAgentConfig(agent, PAGE).identity.directory).toBe('/run/svid');
  expect(configOf(fleet.workspace, core as Record<string, unknown>).identity.trustDomain).toBe('prod.example');

  await fleet.start(3600);
  const { directory } = await fleet.add('payments');
  await expect.poll(() => existsSync(join(directory, 'svid.pem')), { timeout: 10_000 }).toBe(true);
  const own = { '/run/svid': directory, 'prod.example': TRUST_DOMAIN };
  const stop = await follow(PAGE, { folder: directory, from: 'Workload API', own });
  await stop();
});
