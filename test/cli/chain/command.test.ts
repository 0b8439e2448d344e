import { mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { createRequire } from 'node:module';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterEach, beforeEach, expect, it } from 'vitest';
import { runChainCommand } from '../../../src/cli/chain/command.js';
import type { ChainAction, ChainOptions } from '../../../src/cli/chain/options.js';
import { OWNER } from '../../../src/dev/chain/development-chain.js';
import { type Hex, ZERO_ADDRESS } from '../../../src/outbound/policy/chain/abi.js';
import { runScript } from '../../support/chain/cast.js';
import {
  addRoot,
  APP_ID,
  COMPOSE,
  DEVICE,
  filled,
  MACHINE,
  MEASUREMENT,
  OS_IMAGE,
  steppedPolicy,
} from '../../support/chain/machines.js';
import { startTestChain, type TestChain } from '../../support/chain/test-chain.js';

const VERSION = { appId: APP_ID, composeHash: [COMPOSE] };
const IMAGE = { osImage: [OS_IMAGE] };
let node: TestChain;
let folder: string;

beforeEach(async () => {
  folder = mkdtempSync(join(tmpdir(), 'chain-'));
  node = await startTestChain();
  await addRoot(node, 0);
  await node.chain.placeApp(node.kms, APP_ID, COMPOSE);
});
afterEach(async () => {
  await node.stop();
  rmSync(folder, { recursive: true });
});

async function run(action: ChainAction, options: ChainOptions) {
  const result = await runChainCommand(
    action,
    { contract: node.kms, chainId: 31_337, blockTag: 'latest', ...options },
    { ETH_RPC_URL: node.chain.url },
  );
  return { ...result, output: result.text.join('\n') };
}

const send = async (action: ChainAction, options: ChainOptions) => runScript(node, (await run(action, options)).text);
const says = (status: number, text: string) => ({ status, output: expect.stringContaining(text) });

function rootsFile(byte: number): string {
  const path = join(folder, 'roots.json');
  writeFileSync(path, JSON.stringify({ ca_pubkey: filled(byte, 91), k256_pubkey: filled(byte, 33) }));
  return path;
}

it('prepares and activates epochs, and revokes in every row, prepared ones too', { timeout: 60_000 }, async () => {
  const later = steppedPolicy(node.settings);
  const next = { ...IMAGE, mrAggregated: [MEASUREMENT], kmsDevice: [DEVICE], rootEpoch: 1 };
  await send('register', IMAGE);
  await send('register', { ...next, roots: rootsFile(1), evidenceUrl: "https://kms.example/it's/$(false)" });
  await expect(run('register', { rootEpoch: 1, activate: true })).rejects.toThrow('--activate needs');
  await send('register', { ...next, ...VERSION, appEpoch: 1, activate: true });
  expect(await later().authorizeApp(MACHINE, 'app_get_key')).toMatchObject({ epochs: { rootEpoch: 1, appEpoch: 1 } });
  await send('register', { ...VERSION, appEpoch: 2 });
  expect(await run('revoke', VERSION)).toMatchObject(says(0, 'in app epoch 0, 1, 2'));
  await send('revoke', VERSION);
  await node.chain.send(APP_ID, 'advanceAppEpoch(uint256)', 1n);
  for (const appEpoch of [0, 1, 2])
    await expect(later().authorizeApp(MACHINE, 'app_get_key', { appEpoch })).rejects.toThrow('Compose hash');
  await send('revoke', IMAGE);
  for (const rootEpoch of [0, 1])
    await expect(later().authorizeKms(MACHINE, 'kms_serve', { rootEpoch })).rejects.toThrow('OS image');
});

it("goes through OpenZeppelin's timelock, by cast and by Safe batches", { timeout: 60_000 }, async () => {
  const { chain, kms } = node;
  const { bytecode } = createRequire(import.meta.url)(
    '@openzeppelin/contracts/build/contracts/TimelockController.json',
  ) as { bytecode: Hex };
  const timelock = await chain.deploy(
    bytecode,
    'uint256,address[],address[],address',
    3600n,
    [OWNER],
    [OWNER],
    ZERO_ADDRESS,
  );
  const wait = () => chain.rpc('evm_increaseTime', 3600).then(() => chain.rpc('anvil_mine'));
  await chain.send(kms, 'transferOwnership(address)', timelock);
  expect(await run('check', {})).toMatchObject(says(1, 'has not accepted the ownership'));
  await send('check', {});
  expect((await run('check', {})).output).not.toMatch(/^cast/m);
  await wait();
  await send('check', {});
  expect(await run('check', {})).toMatchObject(says(0, '(a timelock of 3600 s)'));

  // The third needs another salt than the first.
  for (const [index, action] of (['register', 'revoke', 'register'] as const).entries()) {
    const { output } = await run(action, { ...IMAGE, safe: join(folder, `${index}.json`) });
    expect(output.includes('keys are released until')).toBe(action === 'revoke');
    for (const name of [`${index}.json`, `${index}-2.json`]) {
      const batch = JSON.parse(readFileSync(join(folder, name), 'utf8')) as { transactions: { to: Hex; data: Hex }[] };
      expect(batch).toMatchObject({ chainId: '31337', meta: { checksum: expect.stringMatching(/^0x\w{64}$/) } });
      for (const { to, data } of batch.transactions) await chain.transact({ to, data });
      await wait();
    }
    expect((await run('check', IMAGE)).status).toBe(action === 'revoke' ? 1 : 0);
  }
  await expect(run('revoke', { ...IMAGE, safe: join(folder, '0.json') })).rejects.toThrow('exists already');
});

it('says what no transaction of its own can mend', async () => {
  expect(await run('check', { roots: rootsFile(0) })).toMatchObject(says(0, 'in root epoch 0'));
  expect(await run('check', { roots: rootsFile(7) })).toMatchObject(says(1, 'differ from those of the contract'));
  expect(await run('revoke', { appId: APP_ID, device: [DEVICE] })).toMatchObject(says(1, 'still gets keys'));
  expect(await run('revoke', { ...VERSION, appId: filled(9, 20) })).toMatchObject(says(1, 'no contract'));
  expect(await run('revoke', { ...VERSION, appId: node.kms })).toMatchObject(says(1, 'no such list'));
  await node.chain.rpc('anvil_mine', 31);
  expect(await run('check', { ...VERSION, blockTag: 'safe' })).toMatchObject(says(1, 'not confirmed yet'));
  await node.chain.send(node.kms, 'setAppImplementation(address)', ZERO_ADDRESS);
  expect(await run('register', { ...IMAGE, composeHash: [COMPOSE], anyDevice: true })).toMatchObject({
    ...says(1, 'setAppImplementation'),
    json: { transactions: [] },
  });
  await expect(run('revoke', { appId: APP_ID })).rejects.toMatchObject({ code: 'USAGE' });
  await expect(run('check', { chainId: 1 })).rejects.toMatchObject({ code: 'UNAVAILABLE' });
});
