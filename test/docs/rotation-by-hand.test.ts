import { writeFileSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { stringify } from 'smol-toml';
import { expect, it, onTestFinished } from 'vitest';
import { runChainCommand } from '../../src/cli/chain/command.js';
import { foundryProgram } from '../../src/cli/dev/chain/anvil.js';
import { OWNER } from '../../src/cli/dev/chain/development-chain.js';
import { sparePort } from '../../src/cli/dev/free-port.js';
import { startTestChain } from '../support/chain/test-chain.js';
import { follow } from '../support/page.js';
import { requireProgram } from '../support/require-program.js';
import { laptopFleet, rootShownBy } from '../support/laptop-fleet.js';

const PAGE = 'docs/reference/rotation-by-hand.md';

it('whoever practises the page rotates the root in a policy file, on a chain and after a leak', async (context) => {
  requireProgram(context, 'jq');
  const { folder } = await laptopFleet();
  const node = await startTestChain();
  onTestFinished(node.stop);
  const config = join(folder, '../chain.toml');
  writeFileSync(config, stringify({ core: { auth_api: { type: 'chain', chain: node.settings } } }));

  const [IMAGE, MR, DEVICE] = [`0x${'11'.repeat(32)}`, `0x${'22'.repeat(32)}`, `0x${'33'.repeat(32)}`] as const;
  const stop = await follow(PAGE, {
    folder,
    env: { IMAGE, MR, DEVICE, RPC: node.chain.url, ETH_FROM: OWNER },
    own: {
      12001: String(await sparePort()),
      12002: String(await sparePort()),
      GENUINE: 'SIMULATED',
      '<root public key>': rootShownBy(folder, 'kms-a.toml'),
      'dstack chain register --config kms-a.toml': `dstack chain register --config ${config}`,
      'dstack chain revoke --config kms-a.toml': `dstack chain revoke --config ${config}`,
      'sh send.sh': `PATH=${dirname(foundryProgram('cast'))}:$PATH sh send.sh`,
      'dstack kms epochs create --leaked': 'mv root.json root-1.json; dstack kms epochs create --leaked',
      '--ledger': '--unlocked',
    },
  });
  onTestFinished(stop);
  const entries = { roots: join(folder, 'root-1.json'), osImage: [IMAGE], mrAggregated: [MR], kmsDevice: [DEVICE] };
  expect(await runChainCommand('check', { config, ...entries }, {})).toMatchObject({ status: 0 });
}, 400_000);
