import { writeFileSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { stringify } from 'smol-toml';
import { expect, it, onTestFinished } from 'vitest';
import { runChainCommand } from '../../src/cli/chain/command.js';
import { foundryProgram } from '../../src/cli/dev/chain/anvil.js';
import { OWNER } from '../../src/cli/dev/chain/development-chain.js';
import { runScript } from '../support/chain/cast.js';
import { startTestChain } from '../support/chain/test-chain.js';
import { documentedFleet, startReplica } from '../support/documented-fleet.js';
import { follow } from '../support/page.js';
import { TlsClient } from '../support/tls-client.js';

/** Pastes what `dstack kms epochs` advises into the policy file. */
const PASTE = `
const fs = require('node:fs');
const policy = JSON.parse(fs.readFileSync('policy.json'));
const [, append, text] = /policy file +(append to rootEpochs: )?(.*)/.exec(fs.readFileSync(0));
if (append) (policy.rootEpochs ??= []).push(JSON.parse(text));
else Object.assign(policy, JSON.parse('{' + text + '}'));
fs.writeFileSync('policy.json', JSON.stringify(policy));
`;

it('the steps that the command prints rotate the root, in a policy file and on a chain', async () => {
  const { folder, own } = await documentedFleet('kms-a');
  const at = (name: string): string => join(folder, name);
  const source = `https://${own['kms-a.example.com:8000']}`;
  await startReplica({ folder, own }, 'kms-b', 'kms-a');

  // A contract on which the first root is registered.
  const node = await startTestChain();
  onTestFinished(node.stop);
  writeFileSync(at('chain.toml'), stringify({ core: { auth_api: { type: 'chain', chain: node.settings } } }));
  const client = new TlsClient(Number(new URL(source).port));
  writeFileSync(at('meta.json'), (await client.call('GetMeta')).body);
  client.close();
  const config = at('chain.toml');
  const first = await runChainCommand('register', { config, roots: at('meta.json'), evidenceUrl: source }, {});
  await runScript(node, first.text);

  writeFileSync(at('paste.cjs'), PASTE);
  const [IMAGE, MR, DEVICE] = [`0x${'11'.repeat(32)}`, `0x${'22'.repeat(32)}`, `0x${'33'.repeat(32)}`] as const;
  const stop = await follow('docs/guides/rotating-keys.md', {
    folder,
    env: { IMAGE, MR, DEVICE, RPC: node.chain.url, ETH_FROM: OWNER },
    own: {
      ...own,
      '$EDITOR policy.json': 'dstack kms epochs --config kms-a.toml | node paste.cjs',
      '--online': '--collateral machine/collateral.json --root machine/tdx-root.pem',
      'chain register --config kms-a.toml': 'chain register --config chain.toml',
      'chain revoke --config kms-a.toml': 'chain revoke --config chain.toml',
      'sh send.sh': `PATH=${dirname(foundryProgram('cast'))}:$PATH sh send.sh`,
      '--ledger': '--unlocked',
    },
  });
  onTestFinished(stop);
  const entries = { roots: at('root.json'), osImage: [IMAGE], mrAggregated: [MR], kmsDevice: [DEVICE] };
  expect(await runChainCommand('check', { config, ...entries }, {})).toMatchObject({ status: 0 });
}, 180_000);
