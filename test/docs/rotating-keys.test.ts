import { execFileSync, spawnSync } from 'node:child_process';
import { createHash } from 'node:crypto';
import { readFileSync, writeFileSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { stringify } from 'smol-toml';
import { expect, it, onTestFinished } from 'vitest';
import { runChainCommand } from '../../src/cli/chain/command.js';
import { foundryProgram } from '../../src/cli/dev/chain/anvil.js';
import { OWNER } from '../../src/cli/dev/chain/development-chain.js';
import { startTestChain } from '../support/chain/test-chain.js';
import { blocksOf, follow, type Reader } from '../support/page.js';
import { requireProgram } from '../support/require-program.js';
import { sparePort } from '../support/spare-port.js';
import { type LaptopFleet, laptopFleet, rootShownBy } from '../support/laptop-fleet.js';

const PAGE = 'docs/guides/rotating-keys.md';
const TOKEN = '5e'.repeat(32);

/** What "KMSs in guests" says to change on a laptop. */
async function guestChanges({ interrupt }: LaptopFleet): Promise<NonNullable<Reader['own']>> {
  const names = ['kms-c', 'kms-d'];
  const adminPorts = [await sparePort(), await sparePort()];
  const leftOut = blocksOf(PAGE, 'KMSs in guests').flatMap(
    ({ text }) => text.match(/^(auth_api|attestation\.collateral_cache_dir|image) = .*\n/gm) ?? [],
  );
  return {
    ...Object.fromEntries(leftOut.map((line) => [line, ''])),
    '/var/lib/kms/keys': () => String(names.shift()),
    'kms-c.example.com:8001': `localhost:${adminPorts[0]}`,
    'address = "0.0.0.0", port = 8001': () => `address = "127.0.0.1", port = ${adminPorts.shift()}`,
    'openssl rand -hex 32': `echo ${TOKEN}`,
    '<SHA-256 of the new token>': createHash('sha256').update(TOKEN).digest('hex'),
    '<public key of security>': 'age19v58plhcwgqwwmf9sw8lxvpy6lqgyk5qpcry92e2yvk6nxvzudyqqsrfzh',
    '<public key of escrow>': 'age109jq6e8gjmtstetmkf4qfgc90wc9kvgwerkmxu73cl759dkt7fqs5qdf4g',
    // The step before this command shuts the old KMSs down.
    'register new-root.json': () => {
      interrupt('kms-a');
      interrupt('kms-b');
      return 'register new-root.json';
    },
  };
}

it('whoever practises the page rotates the root in a policy file, on a chain and after a leak, and re-encrypts a file', async (context) => {
  requireProgram(context, 'jq');
  const fleet = await laptopFleet();
  const { folder } = fleet;
  const node = await startTestChain();
  onTestFinished(node.stop);
  const config = join(folder, '../chain.toml');
  writeFileSync(config, stringify({ core: { auth_api: { type: 'chain', chain: node.settings } } }));

  const [IMAGE, MR, DEVICE] = [`0x${'11'.repeat(32)}`, `0x${'22'.repeat(32)}`, `0x${'33'.repeat(32)}`] as const;
  const stop = await follow(PAGE, {
    folder,
    env: { IMAGE, MR, DEVICE, RPC: node.chain.url, ETH_FROM: OWNER },
    own: {
      ...(await guestChanges(fleet)),
      ...fleet.own,
      '<root public key>': rootShownBy(folder, 'kms-a.toml'),
      'dstack chain register --config kms-a.toml': `dstack chain register --config ${config}`,
      'dstack chain revoke --config kms-a.toml': `dstack chain revoke --config ${config}`,
      'sh send.sh': `PATH=${dirname(foundryProgram('cast'))}:$PATH sh send.sh`,
      'dstack kms epochs create --leaked': 'mv root.json root-1.json; dstack kms epochs create --leaked',
      '--ledger': '--unlocked',
    },
  });
  onTestFinished(stop);
  const converted = readFileSync(join(folder, 'data.1.enc'));
  const env = { ...process.env, OLD: 'a', NEW: 'b' };
  execFileSync('openssl', ['enc', '-aes-256-cbc', '-pbkdf2', '-pass', 'env:OLD', '-out', 'other'], {
    cwd: folder,
    env,
    input: 'x',
  });
  for (const input of ['other', 'missing'])
    expect(spawnSync('bash', ['reencrypt.sh', input, 'data.1.enc'], { cwd: folder, env }).status).toBe(1);
  expect(readFileSync(join(folder, 'data.1.enc'))).toEqual(converted);
  const entries = { roots: join(folder, 'root-1.json'), osImage: [IMAGE], mrAggregated: [MR], kmsDevice: [DEVICE] };
  expect(await runChainCommand('check', { config, ...entries }, {})).toMatchObject({ status: 0 });
}, 400_000);
