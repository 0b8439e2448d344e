// A policy contract has lists of allowed OS images, KMS measurements and KMS devices for each root epoch. A new root
// epoch begins with empty lists, so the entries that are in use must be carried over to it.
import { Onboard } from '../../../../gen/dstack/kms/v1/onboard_pb.ts';
import type { Hex } from '../../../kms/policy/chain/abi.ts';
import { hex } from '../../../lib/encoding/hex.ts';
import { messageChain } from '../../../lib/errors/base.ts';
import type { List } from '../../chain/known-calls.ts';
import { withPlan } from '../../chain/newest-plan.ts';
import { listedIn } from '../../chain/rows.ts';
import { callOnboard } from '../../kms/onboard-client.ts';
import { readApps } from '../folder/apps.ts';
import { readMachines } from '../folder/machines.ts';
import { lookAt } from '../state/look.ts';
import { saveLogOf } from '../logs/saved-logs.ts';
import { deviceOf, measurementsOf } from '../machines/machines.ts';
import { type Administered, answersOnAdminPort, isInFleetFile, onboardUrl, serves } from '../state/replicas.ts';
import type { Run } from '../run.ts';
import { deviceAndImageOf } from '../state/device-and-image.ts';
import type { Edit } from './change.ts';

/**
 * Returns the edit that gives this root epoch the entries that it needs. They are those that the replicas and
 * applications use, and that the previous epoch still lists. So a machine's claim or an old audit record cannot get
 * anything new allowed. A policy that is not on a chain needs none.
 */
export async function listsOf(run: Run, epoch: number): Promise<readonly Edit[]> {
  const { authApi } = run.fleet.config;
  if (authApi.type !== 'chain') return [];
  const used = await entriesInUse(run);
  const needed = await withPlan(authApi, ({ view }) => listedIn(view, epoch - 1, used));
  const valuesOf = (option: List['option']): string[] =>
    needed.flatMap(({ list, value }) => (list.option === option ? [value.slice(2)] : [])).toSorted();
  const [osImages, measurements, devices] = [valuesOf('osImage'), valuesOf('mrAggregated'), valuesOf('kmsDevice')];
  return [{ kind: 'carry-over', epoch, osImages, measurements, devices }];
}

/**
 * Collects the OS images, measurements and devices of the listed replicas, and the OS images of the callers in the
 * audit logs. Some of these are mere claims of a machine, so the caller must check them against the contract.
 */
async function entriesInUse(run: Run): Promise<Record<'osImage' | 'mrAggregated' | 'kmsDevice', Hex[]>> {
  const [replicas, leaving] = await Promise.all([lookAt(run, 'listed'), lookAt(run, 'leaving')]);
  const machines = [...readMachines(run.fleet).filter((one) => isInFleetFile(run.fleet, one)), ...replicas];
  const images = new Set<unknown>(machines.map(({ osImage }) => osImage));
  for (const replica of [...replicas, ...leaving].filter(answersOnAdminPort))
    for (const image of await imagesInLogOf(run, replica)) images.add(image);
  // An enclave's image is its version, which pins one root. The activation lists the images that pin the new one.
  for (const { versions } of readApps(run.fleet).values())
    for (const { composeHash } of versions) images.delete(composeHash);
  const devices: unknown[] = machines.map((machine) => deviceOf(run.fleet, machine));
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
    if (isInFleetFile(run.fleet, replica)) throw error;
    run.say(
      `Warning: the audit log of ${replica.name} was not read, so the contract's lists for the new root epoch may lack OS images that its callers use. The cause is: ${messageChain(error)}`,
    );
    return [];
  }
}

/** Keeps the distinct values that are 32 bytes in hex, and prefixes each with 0x. */
function hashesAmong(values: Iterable<unknown>): Hex[] {
  return [...new Set(values)].map(String).flatMap((text): Hex[] => (/^[0-9a-f]{64}$/.test(text) ? [`0x${text}`] : []));
}
