// After a leak, the signed logs show who got the new root, and which versions got the leaked keys.
import { readPast, versionsBeforeRoot } from '../../policy/past.ts';
import { wholeFleet } from '../state/demand.ts';
import { BACKUP } from '../finding.ts';
import { noteUnfetchedLog, readMachines, retireMachine } from '../folder/machines.ts';
import { returnedLogsFolder } from '../../shared/fleet-folder/paths.ts';
import { addVersionsToLeak, recordsOf, saveUncheckedLeak } from '../../shared/fleet-folder/records.ts';
import { lookAt } from '../state/look.ts';
import { AFTER_LEAK, noteIncompleteLogs } from './open-leak.ts';
import { policyOptions } from '../../shared/fleet-file/policy-places.ts';
import { allowedComposeHashes } from '../policy/store-contents.ts';
import {
  type Administered,
  answersOnAdminPort,
  isInFleetFile,
  listedNamesByMeasurement,
  serves,
} from '../state/replicas.ts';
import { refused, type Run } from '../run.ts';
import {
  mergeReturnedLogFiles,
  noteSavedLog,
  savedVersions,
  saveLogOf,
  trySaveLogOf,
  warnOfMissingRecords,
} from '../logs/saved-logs.ts';

/** One release of the root keys, as an audit log records it. */
interface Handover {
  readonly from: string;
  readonly measurement: string;
  readonly address: string;
  readonly rootEpoch: number;
}

/**
 * Reads in the new machines' audit logs who has got the root keys from them.
 * @param epoch the new root epoch
 * @throws CommandError REFUSED unless the new machines have handed the root keys only to each other, under the new root
 */
export async function checkHandovers(run: Run, epoch: number): Promise<void> {
  const newMachines = listedNamesByMeasurement(run.fleet);
  await mergeReturnedLogFiles(run);
  const handovers: Handover[] = [];
  for (const replica of await wholeFleet(run)) handovers.push(...(await handoversOf(run, replica)));
  const unexpected = handovers.filter(
    ({ rootEpoch, measurement }) => rootEpoch < epoch || !newMachines.has(measurement),
  );
  if (unexpected.length > 0) {
    const list = unexpected.map(({ from, measurement, address }) => `from ${from} to ${measurement} at ${address}`);
    throw refused(
      `the root keys were handed over ${list.join(', ')}, and the steps after a leak expect no such handover. Treat root epoch ${epoch} as leaked too, and begin again with new replicas: replace every [[replica]] in ${run.fleet.path} by one with a new name and new addresses, and run \`${AFTER_LEAK}\``,
    );
  }
  const list = handovers.map(({ from, measurement }) => `${from} to ${newMachines.get(measurement)}`);
  run.say(
    `The signed logs show these handovers: ${list.join(', ') || 'none'}. This is as expected: no handover in those logs went to any machine but a new one.`,
  );
}

/** Saves a replica's audit log, and returns its handovers. @throws CommandError REFUSED unless that log is whole */
async function handoversOf(run: Run, replica: Administered): Promise<Handover[]> {
  const { name } = replica;
  const logs = await saveLogOf(run, replica);
  if (logs === null)
    throw refused(
      `${name} answers on its admin port, but offers no audit log there, so it is not known who got the root keys from ${name}`,
    );
  if (logs.some(({ first }) => first > 1))
    throw refused(
      `${name} has deleted audit records that were not verified here, so it is not known who got the root keys from it. Copy the archived files into ${returnedLogsFolder(run.fleet, name)}, and repeat this command`,
    );
  return logs.flatMap(({ rootEpoch, records }) =>
    Object.values(records)
      .filter(({ release }) => release === 'GetKmsKey')
      .map(({ mrAggregated, peer }) => ({
        from: name,
        measurement: String(mrAggregated),
        address: String(peer),
        rootEpoch,
      })),
  );
}

/**
 * Retires the machines from before the leak, after it has tried to save their logs and has noted the versions in those
 * logs. The thief may control these machines, so a log that cannot be saved does not stop this.
 */
export async function retireOldMachines(run: Run, newRootEpoch: number): Promise<void> {
  const { fleet, say } = run;
  const namesWithSavedLog = await trySaveOldLogs(run);
  const old = readMachines(fleet).filter((one) => !isInFleetFile(fleet, one));
  for (const machine of old)
    await (namesWithSavedLog.has(machine.name) ? noteSavedLog(fleet, machine) : noteUnfetchedLog(machine));
  await noteVersionsInLogs(run, newRootEpoch);
  for (const machine of old) {
    const keepDisk = namesWithSavedLog.has(machine.name) ? '' : ', and keep its disk: its audit log is not saved';
    say(`Retiring ${machine.name}. Shut its machine down${keepDisk}.`);
    await retireMachine(fleet, machine);
  }
}

/** Returns the names of the old machines whose audit log was saved. */
async function trySaveOldLogs(run: Run): Promise<Set<string>> {
  const saved = new Set<string>();
  for (const replica of await lookAt(run, 'leaving')) {
    if (!answersOnAdminPort(replica)) {
      const why = serves(replica) ? 'it has no admin port' : replica.why;
      const later = replica.isAdopted ? '' : ` If it answers again later, \`${BACKUP}\` fetches that log.`;
      run.say(
        `This command failed to fetch the audit log of ${replica.name}: ${why}. The command goes on, and retires ${replica.name} all the same.${later}`,
      );
    } else if (await trySaveLogOf(run, replica)) saved.add(replica.name);
  }
  return saved;
}

/**
 * Adds to leak.json every version that the saved logs show under a root before the new one, and every one that the
 * history of a database shows as revoked. It then tells the operator of each allowed version that is not in leak.json,
 * since no later step revokes that one. Only the logs show whether such a version has got leaked keys.
 */
async function noteVersionsInLogs(run: Run, newRootEpoch: number): Promise<void> {
  const { fleet, say } = run;
  const past = await readPast(fleet.policy);
  const allowed = await allowedComposeHashes(fleet);
  const revoked = versionsBeforeRoot(past, newRootEpoch).filter((hash) => !allowed.includes(hash));
  const served = await savedVersions(fleet, ({ oldestRootEpoch }) => oldestRootEpoch < newRootEpoch);
  await addVersionsToLeak(fleet, [...served.keys(), ...revoked]);
  const leaked = new Set(recordsOf(fleet).leak?.versions);
  const staying = allowed.filter((one) => !leaked.has(one));
  if (past?.isWhole === true && staying.length === 0) await saveUncheckedLeak(fleet, 'root', []);
  else {
    await warnOfMissingRecords(run);
    await noteIncompleteLogs(run, 'root');
  }
  for (const hash of staying)
    say(
      `Version ${hash} was allowed after the new root was made, and stays allowed. Revoke it unless it pins the new root. The command to revoke it is \`dstack policy revoke --compose-hash ${hash} ${policyOptions(fleet)}\`.`,
    );
}
