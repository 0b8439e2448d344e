import { existsSync } from 'node:fs';
import { join } from 'node:path';
import { parse } from 'smol-toml';
import { expect, it, onTestFinished } from 'vitest';
import { parseAgentConfig } from '../../src/guest-agent/config/agent-config.js';
import { configOf } from '../support/development-kms.js';
import { IdentityFleet, TRUST_DOMAIN } from '../support/identity-fleet.js';
import { blocksOf, follow } from '../support/page.js';

const PAGE = 'docs/guides/spiffe.md';

it('the settings and commands of the page work', async () => {
  const fleet = new IdentityFleet();
  onTestFinished(() => fleet.stop());
  const settings = blocksOf(PAGE).filter(({ language }) => language === 'toml');
  const { core, ...agent } = parse(settings.map(({ text }) => text).join(''));
  expect(parseAgentConfig(agent, PAGE).identity.directory).toBe('/run/svid');
  expect(configOf(fleet.workspace, core as Record<string, unknown>).identity.trustDomain).toBe('prod.example');

  await fleet.start(3600);
  const { directory } = await fleet.add('payments');
  await expect.poll(() => existsSync(join(directory, 'svid.pem')), { timeout: 10_000 }).toBe(true);
  const stop = await follow(PAGE, { folder: directory, own: { '/run/svid': directory, 'prod.example': TRUST_DOMAIN } });
  await stop();
});
