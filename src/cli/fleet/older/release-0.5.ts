// This file serves only fleets that may still run dstack-node 0.5. The digest of an image does not show its release, so
// the commands write nothing that this release refuses until fleet.toml asks for it.
import { valueAt } from '../../../lib/config/merge.js';
import type { FleetFile, ReplicaEntry } from '../../shared/fleet-file/fleet-file.js';
import { type Machine, readMachines } from '../folder/machines.js';
import { recordsOf } from '../../shared/fleet-folder/records.js';
import { GCP_GATE, hasGcpGate } from '../judge/platforms.js';
import { look } from '../state/look.js';
import { answersOnAdminPort } from '../state/replicas.js';
import { refused, type Run } from '../run.js';

/** True if the machine was described from a fleet.toml with `version = 1`, or was adopted. */
export const isOfVersion1 = ({ inputs }: Machine): boolean => inputs['version'] === undefined;

/** The lines of fleet.toml with which a KMS of dstack-node 0.5 does not start. */
export function settingsTooNewFor05({ version, settings }: FleetFile): string[] {
  const keys = [GCP_GATE, 'core.gcp_projects', 'core.auth_api.webhook.ca'];
  return [
    ...(version === 1 ? [] : [`version = ${version}`]),
    ...keys.filter((key) => valueAt(settings, key) !== undefined),
  ];
}

/**
 * Asks the replicas that run the image of a new machine whether that image is new enough for the machine's settings.
 * @throws CommandError REFUSED if one of them shows that it is too old
 */
export async function demandNewEnoughImage({ fleet, without }: Run, entry: ReplicaEntry): Promise<void> {
  const newer = settingsTooNewFor05(fleet);
  // After a leak, the thief may answer for the old machines.
  if (newer.length === 0 || recordsOf(fleet).leak !== null) return;
  const image = JSON.stringify(entry.shape.image);
  const withSameImage = readMachines(fleet).filter(
    (machine) => machine.inputs['machine.image'] === image && isOfVersion1(machine) && !without.includes(machine.name),
  );
  const replicas = await Promise.all(withSameImage.map((machine) => look(fleet, machine)));
  // The setting for GCP came with dstack-node 0.6, so a replica that lacks it runs an earlier release.
  const old = replicas.filter(answersOnAdminPort).find((replica) => !hasGcpGate(replica));
  if (old !== undefined)
    throw refused(
      `${entry.name} would not start: it has the image of ${old.name}, dstack-node ${old.port.status.version}, which refuses ${newer.join(' and ')}. Set machine.image to an image of dstack-node 0.6 or later`,
    );
}
