// After a leak, the signed logs show who got the new root, and which versions got the leaked keys.
import { wholeFleet } from './demand.js';
import { noteIncompleteLogs, noteVersions, readLeak } from './leak-file.js';
import { readMachines, retireMachine } from './machines.js';
import { allowedHashes } from './policy-steps.js';
import { isAdministered, isListed, listedMachines, lookAt, serves } from './replicas.js';
import { refused, type Run } from './run.js';
import { logFolder, mergeReturned, noteUnsavedLog, savedVersions, saveLogOf, trySaveLogOf } from './saved-logs.js';

export async function checkHandovers(run: Run, epoch: number): Promise<void> {
  const expected = listedMachines(run.fleet);
  const [known, strangers]: [string[], string[]] = [[], []];
  await mergeReturned(run);
  for (const replica of await wholeFleet(run)) {
    const logs = await saveLogOf(run, replica);
    if (logs === null) throw refused(`${replica.name} does not serve its audit log, so its handovers are unknown`);
    if (logs.some(({ first }) => first > 1))
      throw refused(
        `${replica.name} has deleted records that were not verified here, so its handovers are unknown: copy the archived files into ${logFolder(run.fleet, replica.name)}/returned`,
      );
    for (const { rootEpoch, records } of logs)
      for (const { mrAggregated, peer } of Object.values(records).filter(({ release }) => release === 'GetKmsKey')) {
        const name = rootEpoch >= epoch ? expected.get(String(mrAggregated)) : undefined;
        if (name === undefined) strangers.push(`${replica.name} to ${String(mrAggregated)} at ${String(peer)}`);
        else known.push(`${replica.name} to ${name}`);
      }
  }
  if (strangers.length > 0)
    throw refused(
      `root keys went from ${strangers.join(', from ')}. Treat root epoch ${epoch} as leaked too, and begin again with new replicas`,
    );
  run.say(`The signed logs show these handovers: ${known.join(', ') || 'none'}.`);
}

/** The thief may control these machines, so none of them can hold the procedure up. */
export async function retireOldMachines(run: Run, epoch: number): Promise<void> {
  const { fleet, say } = run;
  const saved = new Set<string>();
  for (const replica of await lookAt(run, 'leaving'))
    if (!isAdministered(replica)) say(`${replica.name}: ${serves(replica) ? 'it has no admin port' : replica.why}.`);
    else if (await trySaveLogOf(run, replica)) saved.add(replica.name);
  const old = readMachines(fleet).filter((one) => !isListed(fleet, one));
  for (const machine of old) if (!saved.has(machine.name)) await noteUnsavedLog(machine);
  // The policy shows neither a version that it has revoked, nor whether one that it allowed after the leak has booted.
  const served = await savedVersions(run, ({ oldestRootEpoch }) => oldestRootEpoch < epoch);
  await noteVersions(fleet, [...served.keys()]);
  await noteIncompleteLogs(run, 'root');
  const leaked = new Set(readLeak(fleet)?.versions);
  for (const hash of (await allowedHashes(fleet)).filter((one) => !leaked.has(one)))
    say(`Version ${hash} is newer than the new root, and stays allowed. Revoke it yourself unless it pins that root.`);
  for (const machine of old) {
    const keepDisk = saved.has(machine.name) ? '' : ', and keep its disk: its audit log is not saved';
    say(`Retiring ${machine.name}. Shut its machine down${keepDisk}.`);
    await retireMachine(fleet, machine);
  }
}
