// This file serves only replicas of dstack-node 0.3. They show neither their settings nor their policy, make no backups,
// and know neither stays nor leaks.
import { stoppedAt } from '../finding.js';
import { type Administered, answersOnAdminPort, type Replica } from '../state/replicas.js';

/** The next step for a fleet in which no replica can make a backup. */
export const UPGRADE_FIRST =
  'backups need a replica of dstack-node 0.4 or later with an admin port. Add [machine] and new replicas to the fleet file, as "Upgrade or change a setting" in docs/guides/adding-a-replica.md shows';

/**
 * True if the replica's admin port shows that it runs dstack-node 0.4 or later. Only such a replica lists its shared
 * settings.
 */
export const isAtLeast04 = (replica: Replica): boolean =>
  answersOnAdminPort(replica) && replica.port.status.sharedSettings.length > 0;

/** @throws Stopped if one of the replicas is too old to take part in a rotation */
export function demandAtLeast04(replicas: readonly Administered[]): void {
  const old = replicas.find((one) => !isAtLeast04(one));
  if (old === undefined) return;
  const text = `${old.name} is older than dstack-node 0.4, so it cannot take part in a rotation. Upgrade it first, by replacing it with a new machine: see "Upgrade or change a setting" in docs/guides/adding-a-replica.md`;
  throw stoppedAt('OUTDATED', old.name, text);
}
