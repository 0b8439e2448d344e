// Verifies the machines of the guide again, and gives each the record of a machine of an earlier release.
import { randomBytes } from 'node:crypto';
import { valueAt } from '../../../lib/config/merge.ts';
import { sha256 } from '../../../lib/crypto/sha256.ts';
import { hex } from '../../../lib/encoding/hex.ts';
import { parseIfJson } from '../../../lib/encoding/json-limits.ts';
import { CommandError } from '../../../lib/errors/command-error.ts';
import { trustOfFleet } from '../../shared/evidence/trust.ts';
import { verifyGcpMachine } from '../../shared/evidence/verify-machine.ts';
import { withGcpSettings } from '../../shared/fleet-file/cloud-file.ts';
import type { FleetFile, ReplicaEntry } from '../../shared/fleet-file/entries.ts';
import { recordsOf, saveToken, tokenHashOf } from '../../shared/fleet-folder/records.ts';
import { APP_COMPOSE } from '../../shared/project/project.ts';
import type { GuideFolder } from '../folder/guide-folder.ts';
import { createMachineFolder, readMachines } from '../folder/machines.ts';
import type { evidenceOf } from '../machines/gcp/identity.ts';
import { Project } from '../machines/gcp/project.ts';
import { inputsOf } from '../machines/machines.ts';
import { refused, type Run } from '../run.ts';
import { hasServed, machineNames, type OldMachine, readOldMachine, savedHash } from './old-machines.ts';

interface Identity {
  readonly measurement: string;
  readonly device: string;
  readonly osImage: string;
  readonly evidence: string;
}

export interface Verified extends OldMachine, Identity {
  readonly entry: ReplicaEntry;
  readonly token: string;
  /** The host that `verify_kms` saw last. If Google has moved the machine since, the planner allows its new one. */
  readonly listedDevice: string;
}

const leaveOut = ({ path }: FleetFile, name: string): string =>
  `To go on without ${name}, remove its [[replica]] from ${path}, and add --without ${name}.`;

/** Verifies each old machine that fleet.toml lists. No other one may run, unless --without names it. */
export async function verifyMachines(run: Run, folder: GuideFolder, ask: typeof evidenceOf): Promise<Verified[]> {
  const { fleet, without, say } = run;
  if (fleet.gcp === null) throw new CommandError('USAGE', `put the table [gcp] back into ${fleet.path}`);
  const project = new Project(fleet.gcp, say);
  const verified: Verified[] = [];
  for (const name of machineNames(folder)) {
    const entry = fleet.replicas.find((one) => one.name === name);
    const exists = (await project.instance({ name })) !== undefined;
    if (entry === undefined && exists && !without.includes(name))
      throw refused(
        `the machine ${name} exists, and ${fleet.path} does not list it.`,
        hasServed(folder, name)
          ? 'Add its [[replica]], and remove that only after the takeover, so that it is retired.'
          : 'Let it serve with the command and the guide of dstack-node 0.7, and add its [[replica]].',
        `To leave it out of the fleet, add --without ${name}. You must then revoke and delete it yourself.`,
      );
    if (entry === undefined) continue;
    if (!exists)
      throw refused(
        `the project ${fleet.gcp.project} has no machine ${name}. Check gcp.project in ${fleet.path}.`,
        `If ${name} is deleted, or was never deployed, remove its [[replica]]. A new machine needs a new name.`,
      );
    // After a leak, such a machine stays closed until every old version is revoked, and the planner would open it.
    if (!hasServed(folder, name))
      throw refused(`${name} has no root-ca.pem, so \`serve_kms\` has not ended its set-up.`, leaveOut(fleet, name));
    verified.push(await verifyMachine(fleet, folder, entry, await ask(entry, 0)));
    say(`Verified ${name}.`);
  }
  return verified;
}

/** @param live the machine's present evidence, or why it gives none */
async function verifyMachine(
  fleet: FleetFile,
  folder: GuideFolder,
  entry: ReplicaEntry,
  live: Uint8Array | CommandError,
): Promise<Verified> {
  const { name } = entry;
  try {
    const old = readOldMachine(folder, name);
    const token = folder.text(`${name}/admin.token`).trim();
    if (tokenHashOf(token) !== old.tokenHash)
      throw refused(`${folder.path(`${name}/admin.token`)} is not the token of that machine. Put a copy back`);
    // The saved evidence serves for a machine that does not answer, such as one that new firmware has locked.
    const evidence = live instanceof CommandError ? folder.text(`${name}/info.json`) : Buffer.from(live).toString();
    const identity = await identify(fleet, old, evidence);
    if (identity.measurement !== savedHash(folder, name, 'measurement'))
      throw refused(`its evidence shows another measurement than ${folder.path(`${name}/measurement`)}`);
    return { ...old, ...identity, entry, token, listedDevice: savedHash(folder, name, 'device') };
  } catch (error) {
    if (!(error instanceof CommandError)) throw error;
    throw new CommandError(error.code, `${name} is not taken over: ${error.message}.\n${leaveOut(fleet, name)}`);
  }
}

async function identify(fleet: FleetFile, old: OldMachine, evidence: string): Promise<Identity> {
  // Only settings.sh names the OS image. The evidence may name it instead, since the saved measurement covers it.
  const osImage = String(valueAt(parseIfJson(evidence), 'os_image_hash'));
  if (!/^[0-9a-f]{64}$/.test(osImage)) throw refused('its evidence is damaged, and names no OS image');
  const expected = {
    composeHash: hex(sha256(old.appCompose)),
    osImageHash: osImage,
    project: String(fleet.gcp?.number),
  };
  const found = await verifyGcpMachine(trustOfFleet(fleet), Buffer.from(evidence), expected);
  return { ...found, osImage, evidence };
}

/** @param epoch that of the current root */
export async function recordMachines(fleet: FleetFile, machines: readonly Verified[], epoch: number): Promise<void> {
  await saveTokens(fleet, machines, epoch);
  const recorded = readMachines(fleet).map(({ name }) => name);
  for (const machine of machines.filter(({ entry }) => !recorded.includes(entry.name))) {
    const { entry, measurement, osImage, zone, device, tokenHash, expectedRoot } = machine;
    // The machine's own values show the judge which holders and CAs it has, whatever kms.toml has said since.
    const inputs = inputsOf(
      { ...fleet, settings: withGcpSettings(machine.settings, fleet.gcp) },
      { shape: { image: machine.image, os_image: machine.osImageName } },
    );
    await createMachineFolder(fleet, entry, async ({ write }) => {
      await write(APP_COMPOSE, machine.appCompose);
      await write('evidence.json', machine.evidence);
      // With this mark, no command allows the machine again if the policy has revoked it.
      await write('listed', machine.listedDevice);
      await write('set-up', '');
      return { isAdopted: false, measurement, osImage, zone, device, tokenHash, expectedRoot, inputs };
    });
  }
}

/**
 * Each name has a count, since one without is the sign of a leak. An earlier root may have leaked, so no token is sent
 * under one, and new machines get a token that no old machine has had.
 */
async function saveTokens(fleet: FleetFile, machines: readonly Verified[], epoch: number): Promise<void> {
  const records = recordsOf(fleet);
  const add = (token: string): Promise<unknown> =>
    saveToken(fleet, token, epoch, (records.tokens.at(-1)?.count ?? 1) + 1);
  for (const { token, tokenHash } of machines)
    if (!records.tokens.some(({ hash }) => hash === tokenHash)) await add(token);
  const newest = records.tokens.at(-1)?.hash;
  const isOld = [...machines, ...readMachines(fleet)].some(({ tokenHash }) => tokenHash === newest);
  if (newest === undefined || isOld) await add(randomBytes(32).toString('hex'));
}
