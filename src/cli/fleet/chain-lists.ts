// In the policy contracts, each root epoch begins with empty lists.
import { Onboard } from '../../../gen/dstack/kms/v1/onboard_pb.js';
import { Chain } from '../../kms/policy/chain/chain.js';
import type { Hex } from '../../kms/policy/chain/abi.js';
import { hex } from '../../lib/encoding/hex.js';
import { messageChain } from '../../lib/errors/base.js';
import { listedIn } from '../chain/lists.js';
import { callOnboard } from '../kms/onboard-client.js';
import { lookAt } from './look.js';
import { saveLogOf } from './saved-logs.js';
import { measurementsOf, readMachines } from './machines.js';
import { type Administered, isAdministered, isListed, onboardUrl, serves } from './replicas.js';
import type { Run } from './run.js';
import { deviceAndImageOf } from './verify-root.js';
import { usingChain } from '../chain/plan.js';

export interface NextLists {
  /** Options of `dstack chain register` for every entry that the epoch needs. */
  readonly options: string;
  /** True if the epoch has all those entries already. */
  readonly isComplete: boolean;
}

/**
 * Finds the entries that the replicas and applications use. Only those that the previous epoch still lists are carried
 * over, so a machine's claim or an old audit record cannot get anything new allowed.
 */
export async function listsOf(run: Run, epoch: number): Promise<NextLists> {
  const { authApi } = run.fleet.config;
  if (authApi.type !== 'chain') return { options: '', isComplete: true };
  const used = await entriesInUse(run);
  return usingChain(new Chain(authApi, { environment: process.env }), (chain) =>
    chain.with(async (view) => {
      const needed = await listedIn(view, epoch - 1, used);
      const present = await listedIn(view, epoch, used);
      return { options: needed.join(' '), isComplete: needed.every((entry) => present.includes(entry)) };
    }),
  );
}

async function entriesInUse(run: Run): Promise<Record<'osImage' | 'mrAggregated' | 'kmsDevice', Hex[]>> {
  const [replicas, leaving] = await Promise.all([lookAt(run, 'listed'), lookAt(run, 'leaving')]);
  const machines = [...readMachines(run.fleet).filter((one) => isListed(run.fleet, one)), ...replicas];
  const images = new Set<unknown>(machines.map(({ osImage }) => osImage));
  for (const replica of [...replicas, ...leaving].filter(isAdministered))
    for (const image of await imagesInLogOf(run, replica)) images.add(image);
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

/** Saves a replica's audit log, and returns the OS images of its callers. */
async function imagesInLogOf(run: Run, replica: Administered): Promise<unknown[]> {
  try {
    const logs = (await saveLogOf(run, replica)) ?? [];
    return logs.flatMap(({ records }) => Object.values(records).map(({ osImageHash }) => osImageHash));
  } catch (error) {
    // After a leak, the thief may control a machine that leaves, so it must not stop the command.
    if (isListed(run.fleet, replica)) throw error;
    run.say(
      `Warning: the new lists may lack the OS images of the callers of ${replica.name}, since ${messageChain(error)}`,
    );
    return [];
  }
}

function hashesAmong(values: Iterable<unknown>): Hex[] {
  return [...new Set(values)].map(String).flatMap((text): Hex[] => (/^[0-9a-f]{64}$/.test(text) ? [`0x${text}`] : []));
}
