// Describes new machines: it chooses the root that each pins, its peers and its admin token.
import type { FleetFile, ReplicaEntry } from '../../shared/fleet-file/fleet-file.ts';
import { discardToken } from '../../shared/fleet-folder/records.ts';
import { newestServed, trustedRoots } from '../../shared/fleet-folder/roots.ts';
import { readMachines } from '../folder/machines.ts';
import { demandEveryProvider } from '../policy/providers.ts';
import { refused, type Run } from '../run.ts';
import { tokenForMachine } from './admin-tokens.ts';
import { outdatedMachines } from './machines.ts';
import type { Machines } from './platform.ts';
import { demandNewImage } from './replacement.ts';

/** @param epochAfterLeak the root epoch that the steps after a leak are making; otherwise 0 */
export async function describeAll(
  run: Run,
  machines: Machines,
  entries: readonly ReplicaEntry[],
  epochAfterLeak = 0,
): Promise<void> {
  const { fleet } = run;
  await demandEveryProvider(run);
  const batch: Batch = { machines, epochAfterLeak, outdated: outdatedMachines(fleet), givenTokens: new Set() };
  for (const entry of entries) {
    demandFreeAddresses(fleet, entry);
    if (fleet.unfitForNewMachines !== null) throw fleet.unfitForNewMachines;
    demandNewImage(fleet, entry);
    await describeWithToken(run, entry, batch);
  }
}

/** The values that all new machines of one command share. */
interface Batch {
  readonly machines: Machines;
  readonly epochAfterLeak: number;
  /** The changed keys of each outdated machine, by its name. */
  readonly outdated: ReadonlyMap<string, readonly string[]>;
  /** The hashes of the admin tokens that these machines have got so far. */
  readonly givenTokens: Set<string>;
}

function demandFreeAddresses(fleet: FleetFile, entry: ReplicaEntry): void {
  const owner = readMachines(fleet).find(({ url, admin }) => url === entry.url || admin === entry.admin);
  if (owner !== undefined)
    throw refused(
      `${entry.name} has an address of ${owner.name}, which is not retired yet. Give ${entry.name} another address`,
    );
}

/**
 * Describes a machine, after it has chosen the root that the machine pins, its peers and its admin token. The pin is
 * the newest root that has been served, or else the first root. The machine that makes the first root has no pin.
 */
async function describeWithToken(run: Run, entry: ReplicaEntry, batch: Batch): Promise<void> {
  const { fleet, say } = run;
  const expectedRoot = trustedRoots(fleet)[Math.max(0, newestServed(fleet))]?.k256_pubkey ?? null;
  const peers = peersOf(fleet, entry, batch);
  const token = await tokenForMachine(run, entry, batch.epochAfterLeak, batch.givenTokens);
  batch.givenTokens.add(token.hash);
  const facts = { expectedRoot, peers, tokenHash: token.hash };
  await batch.machines.describe(entry, facts).catch(async (error: unknown) => {
    // A new token that no machine has got is removed again.
    if (token.isNew && !readMachines(fleet).some(({ tokenHash }) => tokenHash === token.hash))
      await discardToken(token);
    throw error;
  });
  // The operator is told of a further token for the same roots, whose file has a count in its name.
  if (token.count > 1) say(`The admin token of ${entry.name} is in ${token.path}.`);
}

/**
 * The addresses of the replicas that a new machine watches as its peers. That list can never change, so it leaves out
 * adopted and outdated replicas, which are expected to be replaced. If that would leave it empty, it has all other
 * replicas.
 */
function peersOf(fleet: FleetFile, entry: ReplicaEntry, { outdated }: Batch): string[] {
  const others = fleet.replicas.filter((other) => other !== entry);
  const staying = others.filter(({ name, isAdopted }) => !isAdopted && !outdated.has(name));
  return (staying.length > 0 ? staying : others).map(({ url }) => url);
}
