import { readFileSync, writeFileSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { parse, stringify } from 'smol-toml';
import { expect, it, onTestFinished } from 'vitest';
import { runChainCommand } from '../../src/cli/chain/command.ts';
import { foundryProgram } from '../../src/cli/dev/chain/anvil.ts';
import { OWNER } from '../../src/cli/dev/chain/development-chain.ts';
import { hex } from '../../src/lib/encoding/hex.ts';
import { sha256 } from '../../src/lib/crypto/sha256.ts';
import { startTestChain } from '../support/chain/test-chain.ts';
import { follow } from '../support/page.ts';
import { documentedFleet, joinFleet } from '../support/documented-fleet.ts';
import { simulatedVerdict } from '../support/simulated-verdict.ts';

const PAGE = 'docs/reference/rotation-by-hand.md';
const APP = '44'.repeat(20);

it('whoever follows the page rotates the root in a policy file, on a chain and after a leak', async () => {
  const fleet = await documentedFleet('kms-a');
  const { folder } = fleet;
  const write = (name: string, value: object): void => writeFileSync(join(folder, name), JSON.stringify(value));
  const policy = JSON.parse(readFileSync(join(folder, 'policy.json'), 'utf8')) as {
    osImages: string[];
    kms: { mrAggregated: string[] };
  };
  write('policy.json', { ...policy, apps: { [APP]: { composeHashes: ['55'.repeat(32)], allowAnyDevice: true } } });
  const composeHashes = [hex(sha256('dstack-node development KMS compose file'))];
  write('expect.json', { version: 1, composeHashes, osImages: policy.osImages });
  const node = await startTestChain();
  onTestFinished(node.stop);
  const config = join(folder, 'chain.toml');
  const { image, attestation } = parse(readFileSync(join(folder, 'kms-a.toml'), 'utf8'))['core'] as Record<
    string,
    object
  >;
  writeFileSync(config, stringify({ core: { image, attestation, auth_api: { type: 'chain', chain: node.settings } } }));

  const [IMAGE, MR, DEVICE] = [`0x${'11'.repeat(32)}`, `0x${'22'.repeat(32)}`, `0x${'33'.repeat(32)}`] as const;
  const send = `PATH=${dirname(foundryProgram('cast'))}:$PATH sh send.sh`;
  const stop = await follow(PAGE, {
    folder,
    async before(command, shell) {
      const run = async (line: string) => expect(await shell.run(line)).toMatchObject({ status: 0 });
      if (!command.includes('register-root root-0.json')) return;
      await joinFleet(fleet, 'kms-b', 'kms-a');
      await run('dstack kms handover --minutes 0 --config kms-a.toml');
      for (const entry of [
        `--mr-aggregated ${policy.kms.mrAggregated[0]}`,
        '--roots root-0.json --evidence-url https://example.com/0',
      ])
        await run(`dstack chain register -c ${config} ${entry} > send.sh && ${send} --rpc-url $RPC --unlocked`);
    },
    env: { APP, IMAGE, MR, DEVICE, RPC: node.chain.url, ETH_FROM: OWNER },
    own: {
      ...fleet.own,
      ...simulatedVerdict(
        '--collateral machine/collateral.json --root machine/tdx-root.pem --known-measurements machine/images.json',
      ),
      'dstack chain register --config kms-a.toml': `dstack chain register --config ${config}`,
      'dstack chain check --config kms-a.toml': `dstack chain check --config ${config}`,
      'dstack chain revoke --config kms-a.toml': `dstack chain revoke --config ${config}`,
      'sh send.sh': send,
      '--ledger': '--unlocked',
    },
  });
  onTestFinished(stop);
  const entries = { roots: join(folder, 'root-1.json'), osImage: [IMAGE], mrAggregated: [MR], kmsDevice: [DEVICE] };
  expect(await runChainCommand('check', { config, ...entries }, {})).toMatchObject({ status: 0 });
}, 400_000);
