import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { afterEach, beforeEach, expect, it } from 'vitest';
import { runChainCommand } from '../../../src/cli/chain/command.ts';
import type { ChainAction, ChainOptions } from '../../../src/cli/chain/options.ts';
import type { Hex } from '../../../src/kms/policy/chain/abi.ts';
import { sha256 } from '../../../src/lib/crypto/sha256.ts';
import { hex } from '../../../src/lib/encoding/hex.ts';
import { runScript } from '../../support/chain/cast.ts';
import { addRoot, APP_ID, COMPOSE, DEVICE, filled, MEASUREMENT, OS_IMAGE } from '../../support/chain/machines.ts';
import { startTestChain, type TestChain } from '../../support/chain/test-chain.ts';
import { scratch } from '../../support/native/addon.ts';

let node: TestChain;

beforeEach(async () => {
  node = await startTestChain();
  await addRoot(node, 0);
  await node.chain.placeApp(node.kms, APP_ID, COMPOSE);
});
afterEach(() => node.stop());

const run = (action: ChainAction, options: ChainOptions) =>
  runChainCommand(
    action,
    { contract: node.kms, chainId: 31_337, blockTag: 'latest', ...options },
    { ETH_RPC_URL: node.chain.url },
  );
const send = async (action: ChainAction, options: ChainOptions) => runScript(node, (await run(action, options)).text);
const outcome = (options: ChainOptions): Promise<string> =>
  run('register', { ...options, activate: true }).then(({ status }) => `status ${status}`, String);

/** Allows a version that converts its disk, and returns its hash and its file. */
async function allowConverting(members: object = {}): Promise<{ composeHash: Hex[]; compose: string[] }> {
  const requirements = { unsafe_allow_disk_migration: true };
  const base = { manifest_version: '3', name: 'web', runner: 'docker-compose', key_provider: 'kms', requirements };
  const [path, text] = [join(await scratch(), 'app-compose.json'), JSON.stringify({ ...base, ...members })];
  writeFileSync(path, text);
  const composeHash: Hex[] = [`0x${hex(sha256(text))}`];
  await send('register', { appId: APP_ID, composeHash });
  return { composeHash, compose: [path] };
}

it('raises an app epoch only if every listed version boots in it', { timeout: 60_000 }, async () => {
  const next = { appId: APP_ID, appEpoch: 1, ...(await allowConverting()) };
  expect(await outcome(next)).toContain(`${COMPOSE.slice(2)} of ${APP_ID.slice(2)} is not in app epoch 1`);
  expect(await outcome({ ...next, composeHash: [COMPOSE, ...next.composeHash] })).toContain('is not known to open');
  expect(await outcome({ ...next, freshDisk: true })).toBe('status 0');
  await send('revoke', { appId: APP_ID, composeHash: [COMPOSE] });
  expect(await outcome(next)).toBe('status 0');
});

it('raises the app epoch after a leak, once every version is revoked', { timeout: 60_000 }, async () => {
  await send('revoke', { appId: APP_ID, composeHash: [COMPOSE] });
  expect(await outcome({ appId: APP_ID, appEpoch: 1, composeHash: [filled(2)] })).toBe('status 0');
});

it('activates a root once each application has a version for it, or fresh disks', { timeout: 60_000 }, async () => {
  await addRoot(node, 1);
  const next = { osImage: [OS_IMAGE], mrAggregated: [MEASUREMENT], kmsDevice: [DEVICE], rootEpoch: 1 };
  expect(await outcome(next)).toMatch(new RegExp(`would not boot.*${APP_ID.slice(2)}.*add --fresh-disk`, 's'));
  expect(await outcome({ ...next, freshDisk: true })).toBe('status 0');
  const { compose: withOldPin } = await allowConverting({ key_provider_id: filled(0, 91).slice(2) });
  expect(await outcome({ ...next, compose: withOldPin })).toContain('pins another root');
  const { compose } = await allowConverting({ key_provider_id: filled(1, 91).slice(2) });
  expect(await outcome({ ...next, compose })).toBe('status 0');
});
