// The second half of the takeover. It verifies everything, and then writes the records of a fleet beside the old files.
// Each write can be repeated, and roots/0.json comes last, so a killed command leaves the takeover due.
import { aggregatedMeasurement } from '../../../attestation/wire/aggregated-measurement.ts';
import { readRootPin } from '../../../client/root-pin.ts';
import { hex } from '../../../lib/encoding/hex.ts';
import { CommandError } from '../../../lib/errors/command-error.ts';
import { accountOf, delayOf } from '../../chain/accounts.ts';
import { withPlan } from '../../chain/newest-plan.ts';
import { readNamed } from '../../run-command.ts';
import { trustOfFleet } from '../../shared/evidence/trust.ts';
import { verifyRoot } from '../../shared/evidence/verify-root.ts';
import { type FleetFile, readFleetFile } from '../../shared/fleet-file/fleet-file.ts';
import { readNamedFile, rewriteFleetFile } from '../../shared/fleet-folder/named-files.ts';
import { type Root, saveRoot, saveServedCa } from '../../shared/fleet-folder/roots.ts';
import { GuideFolder } from '../folder/guide-folder.ts';
import { evidenceOf } from '../machines/gcp/identity.ts';
import { readPolicy } from '../policy/change-policy.ts';
import { durationInWords } from '../policy/change.ts';
import type { PolicyView } from '../policy/policy.ts';
import { refused, type Run } from '../run.ts';
import { recordMachines, type Verified, verifyMachines } from './machine-records.ts';
import { copyEnclaveFiles, recordVersions } from './old-apps.ts';
import { machineNames, savedHash } from './old-machines.ts';
import { oldRootFile, pendingRoot, readOldRoots } from './old-roots.ts';

/**
 * Does nothing in any other folder than one of the guide. Returns the run with fleet.toml as it is afterwards.
 * @param ask gets the evidence of a running machine
 */
export async function takeOver(run: Run, ask = evidenceOf): Promise<Run> {
  const { fleet, say } = run;
  const folder = new GuideFolder(fleet);
  if (!folder.awaitsTakeover) return run;
  const { roots: given, certificate } = readOldRoots(folder);
  const current = given.length - 1;
  const policy = await readPolicy(run, true);
  demandRootsOfPolicy(folder, given, policy);
  const machines = await verifyMachines(run, folder, ask);
  const roots = (await verifyRoots(run, folder, given)).map((root) => withoutLostMaker(root, machines));

  await recordVersions(fleet, folder, roots, policy?.versions ?? new Map());
  await copyEnclaveFiles(fleet, folder);
  await recordMachines(fleet, machines, current);
  await addTimelock(run);
  await saveServedCa(fleet, current, certificate);
  for (const [epoch, root] of [...roots.entries()].toReversed()) await saveRoot(fleet, epoch, root);
  say(`Took the set-up of dstack-node 0.7 over. From now on, change only ${fleet.path}.`);
  return { ...run, fleet: readFleetFile(fleet.path) };
}

/** A policy may lack the first root, which the guide registers only with the second machine. */
function demandRootsOfPolicy(folder: GuideFolder, roots: readonly Root[], policy: PolicyView | null): void {
  if (!policy?.roots) return;
  const { current, keys } = policy.roots;
  const newest = Math.max(keys.length, roots.length) - 1;
  if (newest > current) throw pendingRoot(`the policy has not activated root epoch ${newest}`);
  const other = keys.findIndex((key, epoch) => key !== roots[epoch]?.k256_pubkey);
  if (other >= 0)
    throw refused(
      `${folder.path(oldRootFile(other))} is missing, or is not root epoch ${other} of the policy. Use the newest copy of this folder`,
    );
}

/** Returns the roots as they are to be recorded. Those for which `root_ca` vouches have no evidence, like any adopted root. */
async function verifyRoots({ fleet, say }: Run, folder: GuideFolder, roots: readonly Root[]): Promise<readonly Root[]> {
  const { rootCa } = fleet;
  if (rootCa !== null) {
    if (hex(readNamed(rootCa, () => readRootPin(readNamedFile(rootCa)))) !== roots.at(-1)?.ca_pubkey)
      throw refused(`${rootCa} is not of the current root. Check root_ca in ${fleet.path}`);
    return roots.map((root) => ({ ...root, attestation: '' }));
  }
  // The maker of a root may be retired, but its folder stays.
  const makers = machineNames(folder)
    .filter((name) => folder.has(`${name}/measurement`))
    .map((name) => savedHash(folder, name, 'measurement'));
  for (const [epoch, root] of roots.entries()) {
    await verifyRoot(trustOfFleet(fleet), root, makers).catch((error: unknown) => {
      if (!(error instanceof CommandError) || error.code !== 'REFUSED') throw error;
      throw refused(
        `${folder.path(oldRootFile(epoch))}: ${error.message}.`,
        `If you have verified that root before, and its evidence has aged or its maker's folder is lost, name the current root's certificate in root_ca at the top of ${fleet.path}.`,
      );
    });
    say(`Verified root epoch ${epoch}.`);
  }
  return roots;
}

/** The signers' check follows a root's evidence to a machine of the fleet. Without that machine, the root counts as adopted. */
function withoutLostMaker(root: Root, machines: readonly Verified[]): Root {
  const maker = root.attestation && hex(aggregatedMeasurement(Buffer.from(root.attestation, 'hex')));
  return machines.some(({ measurement }) => measurement === maker) ? root : { ...root, attestation: '' };
}

/** Adds the table `[timelock]` if a timelock with a delay owns the contract. */
async function addTimelock({ fleet, say }: Run): Promise<void> {
  const found = fleet.timelock === null ? await timelockOnChain(fleet) : null;
  if (found === null) return;
  const delay = durationInWords(found.delay).replace(' ', '');
  const text = readNamedFile(fleet.path);
  const table = `\n[timelock]\naddress = "${found.address}"\ndelay = "${delay}"\n`;
  await rewriteFleetFile(fleet.path, text + (text.includes('\r\n') ? table.replaceAll('\n', '\r\n') : table));
  say(`Added the owner of the contract to ${fleet.path}: the timelock ${found.address}, with a delay of ${delay}.`);
}

async function timelockOnChain({ config: { authApi } }: FleetFile): Promise<FleetFile['timelock']> {
  if (authApi.type !== 'chain') return null;
  return withPlan(authApi, async ({ view: { head, config } }) => {
    const address = await accountOf(head, config.kmsContract, 'owner');
    const delay = address === null ? null : await delayOf(head, address);
    return address !== null && delay ? { address, delay: Number(delay) } : null;
  });
}
