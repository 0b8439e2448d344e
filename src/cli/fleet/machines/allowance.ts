// Adds machines to the policy.
import type { FleetFile } from '../../shared/fleet-file/fleet-file.js';
import { platformOfShape } from '../../shared/fleet-file/fleet-schema.js';
import { trustedRoots } from '../../shared/fleet-folder/roots.js';
import { hasMark, type Machine, setMark } from '../folder/machines.js';
import { isOnChain, kmsCommand } from '../policy/by-hand.js';
import { changePolicy, readPolicy } from '../policy/change-policy.js';
import { type Change, type Edit, registration } from '../policy/change.js';
import { measurementsInForce } from '../policy/policy.js';
import { refused, type Run } from '../run.js';
import { measurementsOf } from './machines.js';
import { demandPlatformAllowed } from './platforms.js';

/** The change that allows these machines. */
export function allowance(fleet: FleetFile, machines: readonly Machine[]): Change {
  const platforms = [...new Set(fleet.replicas.map(({ shape }) => platformOfShape(shape, fleet.isSimulated)))];
  const edits = machines.map((machine): Edit => {
    const { name, osImage, expectedRoot } = machine;
    // A stand-in for a lost machine has no entry, and is described from the first one.
    const entry = fleet.replicas.find((one) => one.name === name) ?? fleet.replicas[0];
    const [device, firstPlatforms] = [entry?.shape.device ?? null, expectedRoot === null ? platforms : null];
    return { kind: 'allow-kms', name, measurements: measurementsOf(machine), osImage, device, firstPlatforms };
  });
  return { code: 'ALLOW_KMS', subject: machines[0]?.name ?? '', edits };
}

/** Registers the first root while it is the only one. An adopted root has no evidence here, and is left as it is. */
export function firstRegistration(fleet: FleetFile): Change | null {
  const [first, ...later] = trustedRoots(fleet);
  return first === undefined || first.attestation === '' || later.length > 0 ? null : registration(0, first);
}

/**
 * Adds machines to the policy in one change, and records that in the file `listed` of each. A later call only checks
 * that the policy still allows a machine. If it has left the policy, it may have been revoked, so only a person may put
 * it back.
 */
export async function addToPolicyOnce(run: Run, machines: readonly Machine[]): Promise<void> {
  const { fleet } = run;
  const unlisted = machines.filter((machine) => !hasMark(machine, 'listed'));
  for (const machine of machines)
    await (unlisted.includes(machine) ? demandPlatformAllowed(fleet, machine) : demandStillAllowed(run, machine));
  const change = allowance(fleet, unlisted);
  // On a chain every change may cost a delay, so the first root is registered with the machines that follow it.
  const withRoot = isOnChain(fleet) && unlisted.length > 0 ? (firstRegistration(fleet)?.edits ?? []) : [];
  await changePolicy(run, { ...change, edits: [...withRoot, ...change.edits] });
  for (const machine of unlisted) await setMark(machine, 'listed');
}

/**
 * Checks that the policy still has all measurements of a machine that the commands have added to it earlier.
 * @throws CommandError REFUSED
 */
async function demandStillAllowed(run: Run, machine: Machine): Promise<void> {
  const { fleet } = run;
  const measurements = measurementsOf(machine);
  const view = await readPolicy(run);
  if (!view?.kmss || measurements.every((one) => measurementsInForce(view).includes(one))) return;
  const command = kmsCommand(fleet, 'allow', measurements);
  throw refused(
    `the policy no longer allows ${machine.name}. If it was revoked, remove it from ${fleet.path}, or add --without ${machine.name} if that file no longer lists it. If it was retired, this folder is an old copy: use the newest.`,
    isOnChain(fleet)
      ? `To allow it again, send what \`${command}\` prints. Add its --os-image and --kms-device if the contract lacks those.`
      : `If the policy is an old copy, put the newest back, or run \`${command}\`.`,
  );
}
