// In the policy contracts, each root epoch begins with empty lists.
import { Onboard } from '../../../gen/dstack/kms/v1/onboard_pb.js';
import { Chain } from '../../kms/policy/chain/chain.js';
import type { Hex } from '../../kms/policy/chain/abi.js';
import { hex } from '../../lib/encoding/hex.js';
import { messageChain } from '../../lib/errors/base.js';
import { listedIn } from '../chain/lists.js';
import { callOnboard } from '../kms/onboard-client.js';
import { saveLogOf } from './saved-logs.js';
import { measurementsOf, readMachines } from './machines.js';
import { isAdministered, isListed, lookAt, onboardUrl, serves } from './replicas.js';
import type { Run } from './run.js';
import { deviceAndImageOf } from './verify-root.js';
import { usingChain } from '../chain/plan.js';

export interface NextLists {
  /** Options of `dstack chain register` for every entry that the epoch needs. */
  readonly options: string;
  readonly isComplete: boolean;
}

/**
 * Finds the entries that the replicas and applications use. Only those that the previous epoch still lists are carried
 * over, so neither a machine's word nor an old record allows anything.
 */
export async function listsOf(run: Run, epoch: number): Promise<NextLists> {
  const { authApi } = run.fleet.config;
  if (authApi.type !== 'chain') return { options: '', isComplete: true };
  const used = await entriesInUse(run);
  return usingChain(new Chain(authApi, { environment: process.env }), (chain) =>
    chain.with(async (view) => {
      const [needed, present] = [await listedIn(view, epoch - 1, used), await listedIn(view, epoch, used)];
      return { options: needed.join(' '), isComplete: needed.every((entry) => present.includes(entry)) };
    }),
  );
}

async function entriesInUse(run: Run): Promise<Record<'osImage' | 'mrAggregated' | 'kmsDevice', Hex[]>> {
  const [replicas, leaving] = await Promise.all([lookAt(run, 'listed'), lookAt(run, 'leaving')]);
  const machines = [...readMachines(run.fleet).filter((one) => isListed(run.fleet, one)), ...replicas];
  const images = new Set<unknown>(machines.map(({ osImage }) => osImage));
  for (const replica of [...replicas, ...leaving].filter(isAdministered)) {
    const logs = await saveLogOf(run, replica).catch((error: unknown) => {
      // After a leak, the thief may control a machine that leaves.
      if (isListed(run.fleet, replica)) throw error;
      run.say(`Warning: the OS images of its applications may be missing, since ${messageChain(error)}`);
    });
    for (const { records } of logs ?? []) for (const { osImageHash } of Object.values(records)) images.add(osImageHash);
  }
  const devices: unknown[] = [];
  for (const evidence of replicas.filter(serves).flatMap((one) => one.evidence ?? [])) {
    const { device, osImage } = await deviceAndImageOf(run.fleet, evidence);
    devices.push(device);
    images.add(osImage);
  }
  for (const replica of replicas.filter(({ state }) => state === 'onboarding'))
    devices.push(hex((await callOnboard(onboardUrl(replica), Onboard.method.getAttestationInfo, {})).deviceId));
  return {
    osImage: hashesAmong(images),
    mrAggregated: hashesAmong(machines.flatMap(measurementsOf)),
    kmsDevice: hashesAmong(devices),
  };
}

function hashesAmong(values: Iterable<unknown>): Hex[] {
  return [...new Set(values)].map(String).flatMap((text): Hex[] => (/^[0-9a-f]{64}$/.test(text) ? [`0x${text}`] : []));
}
