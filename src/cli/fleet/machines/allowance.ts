// The edits that add machines and the first root to the policy.
import type { CommandError } from '../../../lib/errors/command-error.ts';
import type { FleetFile } from '../../shared/fleet-file/fleet-file.ts';
import type { Machine } from '../folder/machines.ts';
import { isOnChain, kmsCommand } from '../policy/by-hand.ts';
import type { Change, Edit } from '../policy/change.ts';
import { refused } from '../run.ts';
import { deviceOf, measurementsOf } from './machines.ts';
import { platformOfEntry } from './platforms.ts';

/** The change that allows these machines. */
export function allowance(fleet: FleetFile, machines: readonly Machine[]): Change {
  const platforms = [...new Set(fleet.replicas.map((entry) => platformOfEntry(fleet, entry)))];
  const edits = machines.map((machine): Edit => {
    const { name, osImage, expectedRoot } = machine;
    const [device, firstPlatforms] = [deviceOf(fleet, machine), expectedRoot === null ? platforms : null];
    return { kind: 'allow-kms', name, measurements: measurementsOf(machine), osImage, device, firstPlatforms };
  });
  return { code: 'ALLOW_KMS', subject: machines[0]?.name ?? '', edits };
}

/** A machine that has left the policy may have been revoked, so only a person may put it back. */
export function noLongerAllowed(fleet: FleetFile, machine: Machine): CommandError {
  const command = kmsCommand(fleet, 'allow', measurementsOf(machine));
  return refused(
    `the policy no longer allows ${machine.name}. If it was revoked, remove it from ${fleet.path}, or add --without ${machine.name} if that file no longer lists it. If it was retired, this folder is an old copy: use the newest.`,
    isOnChain(fleet)
      ? `To allow it again, send what \`${command}\` prints. Add its --os-image and --kms-device if the contract lacks those.`
      : `If the policy is an old copy, put the newest back, or run \`${command}\`.`,
  );
}
