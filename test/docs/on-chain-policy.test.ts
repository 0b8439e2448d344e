import { mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { expect, it, onTestFinished } from 'vitest';
import { OWNER } from '../../src/cli/dev/chain/development-chain.ts';
import type { Hex } from '../../src/kms/policy/chain/abi.ts';
import { startService } from '../support/bin/service.ts';
import { Governance } from '../support/chain/governance.ts';
import { startTestChain } from '../support/chain/test-chain.ts';
import { createMachine } from '../support/development-machine.ts';
import { blocksOf, follow } from '../support/page.ts';
import { requireProgram } from '../support/require-program.ts';
import { simulatedVerdict } from '../support/simulated-verdict.ts';
import { TlsClient } from '../support/tls-client.ts';

const PAGE = 'docs/guides/on-chain-policy.md';

it('an application is revoked on the development chain, and a KMS is deployed on another', async (context) => {
  requireProgram(context, 'jq');
  const folder = mkdtempSync(join(tmpdir(), 'chain-'));
  onTestFinished(() => rmSync(folder, { recursive: true, maxRetries: 5 }));
  const kmsUrl = (): string =>
    (JSON.parse(readFileSync(join(folder, 'demo/system.json'), 'utf8')) as { kmsUrl: string }).kmsUrl;

  const node = await startTestChain();
  onTestFinished(node.stop);
  const { workspace, port, settings, measurement, images } = await createMachine(join(folder, 'machine'));
  const policy = String(blocksOf(PAGE).find(({ language }) => language === 'toml')?.text)
    .replace(/rpc_urls = [^]*?\n]/, `rpc_urls = ["${node.chain.url}"]`)
    .replace(/0x\w{40}/, node.kms)
    .replace('8453', '31337\nblock_tag = "latest"');
  writeFileSync(join(folder, 'kms.toml'), `[core]\ncert_dir = "keys"\n${policy}${settings}`);
  writeFileSync(join(folder, 'app-compose.json'), 'dstack-node development KMS compose file');
  await startService(['kms'], { cwd: folder }).logged('serving Onboard');
  const shown = await fetch(`http://127.0.0.1:${port}/prpc/Onboard.GetAttestationInfo?json`);
  const { device_id: DEVICE } = (await shown.json()) as { device_id: string };

  const firstStep = 'dstack chain register -c kms.toml --os-image $IMAGE --mr';
  const governance = await Governance.deploy(node.chain.url, 3600);
  let revocations = 0;
  const stop = await follow(PAGE, {
    folder,
    // The signers' part of the steps.
    async before(command, shell) {
      const importFile = (name: string) => governance.importFile(join(folder, name));
      if (command === 'dstack chain check -c kms.toml') await importFile('allow-v1-schedule.json');
      if (!command.includes('--safe revoke-v1.json')) return;
      if (revocations++ === 0) {
        await shell.run('printf %s "$APP" > app-id');
        return governance.takeOver(node.kms, readFileSync(join(folder, 'app-id'), 'utf8') as Hex);
      }
      await importFile('revoke-v1-schedule.json');
      await governance.passDelay();
      await importFile('revoke-v1-execute.json');
    },
    env: { IMAGE: images[0], MR: measurement, DEVICE, OWNER, ETH_FROM: OWNER, RPC: node.chain.url },
    own: {
      '--dir demo': '--dir demo --kms-port 0 --agent-port 0',
      'https://localhost:12001': kmsUrl,
      [firstStep]: `cd .. && ${firstStep}`,
      // The KMS sees a transaction a second after it at the latest.
      '--ledger': '--unlocked > receipt && sleep 1',
      ...simulatedVerdict(
        `--collateral ${workspace.paths.collateral} --root ${workspace.paths.rootCa.tdx} --known-measurements machine/images.json`,
      ),
      'kms.example:8000': `localhost:${port}`,
      'kms.example': 'localhost',
    },
  });
  await stop();

  const client = new TlsClient(port);
  onTestFinished(() => client.close());
  expect((await client.call('GetMeta')).json()).toMatchObject({ chain_id: 31_337 });
  expect(readFileSync(join(folder, 'receipt'), 'utf8')).toMatch(/^status +1/m);
}, 240_000);
