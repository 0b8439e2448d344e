import { createHash } from 'node:crypto';
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { setTimeout as delay } from 'node:timers/promises';
import { secp256k1 } from '@noble/curves/secp256k1.js';
import { hex } from '../../../lib/encoding/hex.ts';
import { type Call, type Hex, keccak, ZERO_HASH } from '../../../kms/policy/chain/abi.ts';
import { APP, KMS } from '../../../kms/policy/chain/functions.ts';
import { developmentPpid } from '../../../simulator/tdx/tdx-pki.ts';
import { caPublicKey } from '../bootstrap.ts';
import { OTHER_APPS } from '../clients.ts';
import type { KmsMeasurement } from '../../fleet/machines/simulated-measurement.ts';
import { imageOf } from '../platforms.ts';
import type { Application, SystemChain, Workspace } from '../workspace.ts';
import { DEVELOPMENT_CHAIN_ID, startAnvil } from './anvil.ts';
import { DevelopmentChain } from './development-chain.ts';

/** Follows from the owner's address and the order of deployment. */
const CONTRACT: Hex = '0x9fe46736679d2d9a65f0992f2272de9f3c7fa6e0';

/** The chain of `dstack dev --chain`. Its state stays in `directory`. */
export async function startSystemChain(directory: string): Promise<SystemChain> {
  const state = join(directory, 'chain.json');
  // Without empty blocks the head would grow too old.
  const node = await startAnvil(['--state', state, '--block-time', '30', '--mixed-mining']);
  const chain = new DevelopmentChain(node.url);
  await chain.rpc('evm_setTime', Math.ceil(Date.now() / 1000));
  await chain.rpc('anvil_mine');
  if (!(await hasCode(chain, CONTRACT)) && (await chain.deployKms('epochs')) !== CONTRACT)
    throw new Error(`${state} holds an incomplete deployment; delete it to get a new one`);
  return {
    node,
    settings: { rpc_urls: [node.url], kms_contract: CONTRACT, chain_id: DEVELOPMENT_CHAIN_ID, block_tag: 'latest' },
    register: (workspace, kms, app) => register(chain, workspace, kms, app),
  };
}

async function register(
  chain: DevelopmentChain,
  workspace: Workspace,
  kms: KmsMeasurement,
  own: Application | null,
): Promise<void> {
  const hasRoots = (await read(chain, CONTRACT, KMS.rootEpochCount)) > 0n;
  const [row] = hasRoots ? await read(chain, CONTRACT, KMS.currentRootEpoch) : [0n];
  const image = imageOf(workspace);
  const entries = [
    ['OsImageHash', kms.osImageHash],
    ['OsImageHash', image.osImageHash],
    ['KmsAggregatedMr', kms.mrAggregated],
    ['KmsDevice', createHash('sha256').update(developmentPpid(workspace.seed)).digest('hex')],
  ];
  for (const [list, value] of entries)
    await once(chain, `${list} ${value}`, () =>
      chain.send(CONTRACT, `add${list}AtEpochs(uint256,uint256,bytes32)`, row, row, `0x${value}`),
    );
  if (own === null) return;
  for (const { appId, composeHash } of [own, OTHER_APPS.otherApp, OTHER_APPS.declared])
    await registerApp(chain, `0x${appId}`, `0x${image.composeHash ?? composeHash}`);
  if (hasRoots) return;
  const k256 = secp256k1.getPublicKey(readFileSync(join(workspace.paths.keys, 'root-k256.key')));
  const evidenceUrl = `https://localhost:${workspace.kmsPort}/prpc/GetMeta`;
  await chain.send(
    CONTRACT,
    'registerRootEpoch(bytes,bytes,string)',
    `0x${caPublicKey(workspace)}`,
    `0x${hex(k256)}`,
    evidenceUrl,
  );
  // The KMS is running already, and uses a head for a second.
  await delay(1000);
}

function registerApp(chain: DevelopmentChain, appId: Hex, composeHash: Hex): Promise<void> {
  return once(chain, `${appId} ${composeHash}`, async () =>
    (await hasCode(chain, appId))
      ? chain.send(
          appId,
          'addComposeHashAtEpoch(uint256,bytes32)',
          await read(chain, appId, APP.currentAppEpoch),
          composeHash,
        )
      : chain.placeApp(CONTRACT, appId, composeHash),
  );
}

/** So that a restart does not undo the user's revocations. The mark is an unused storage slot, saved with the rest. */
async function once(chain: DevelopmentChain, entry: string, add: () => Promise<unknown>): Promise<void> {
  const slot = keccak(entry);
  if ((await chain.rpc('eth_getStorageAt', CONTRACT, slot, 'latest')) !== ZERO_HASH) return;
  await add();
  await chain.rpc('anvil_setStorageAt', CONTRACT, slot, slot);
}

async function hasCode(chain: DevelopmentChain, address: Hex): Promise<boolean> {
  return (await chain.rpc('eth_getCode', address, 'latest')) !== '0x';
}

async function read<T>(chain: DevelopmentChain, to: Hex, call: Call<T>): Promise<T> {
  return call.decode(await chain.rpc('eth_call', { to, data: call.data }, 'latest'));
}
