// The policy is the state that a team shares. These are its entries, in force or queued, that this folder does not account for.
import { parseIfJson } from '../../../lib/encoding/json-limits.ts';
import { policyOptions } from '../../shared/fleet-file/policy-places.ts';
import { readNamedFile, simulatorFiles } from '../../shared/fleet-folder/named-files.ts';
import { trustedRoots } from '../../shared/fleet-folder/roots.ts';
import { shellWord } from '../../shell-word.ts';
import { versionName } from '../apps/version-name.ts';
import { type Finding, finding } from '../finding.ts';
import { type App, osImagesBeside, readApps } from '../folder/apps.ts';
import { readChanges } from '../folder/changes.ts';
import type { Run } from '../run.ts';
import { deviceAndImageOf } from '../state/device-and-image.ts';
import type { Picture } from '../state/picture.ts';
import { serves } from '../state/replicas.ts';
import { isOnChain } from './by-hand.ts';
import { type PolicyView, versionsOf } from './policy.ts';

/** @param remedy how to take the entry back */
function unknownEntry({ acknowledged = [] }: Run, value: string, fact: string, remedy: string): Finding {
  if (acknowledged.includes(value)) return finding('NOTE', value, `You have acknowledged that ${fact}.`);
  const text = `${fact}, which this folder does not account for. If a colleague has done that, get their copy of the folder. If it is meant to be so, add --without ${value}. Otherwise ${remedy}`;
  return finding('UNKNOWN_ENTRY', value, text);
}

export function unknownVersions(run: Run, name: string, app: App, view: PolicyView | null): Finding[] {
  const { id, versions, revocation } = app;
  const { listed, queued } = versionsOf(view, id);
  const accounted = versions.flatMap(({ composeHash, request, wasAllowed, isRevoked }) =>
    request !== null || revocation !== null || (wasAllowed && !isRevoked) ? [composeHash] : [],
  );
  return [...new Set([...listed, ...queued]).difference(new Set(accounted))].map((composeHash) => {
    const version = versionName(name, { composeHash });
    const fact = `the policy ${listed.includes(composeHash) ? 'allows' : 'is about to allow'} ${version}`;
    return unknownEntry(run, composeHash, fact, `run \`dstack fleet revoke ${version}\``);
  });
}

/** KMSs are not among these, since the judge and chain-findings.ts report them. */
export async function unknownEntries(run: Run, picture: Picture, view: PolicyView | null): Promise<Finding[]> {
  if (view === null) return [];
  const { fleet } = run;
  const apps = [...readApps(fleet)];
  const known = apps.length > 0 || view.kmsDevices.length > 0 ? await knownValues(picture) : new Set();
  const revocation = (option: string, value: string): string =>
    isOnChain(fleet)
      ? `send what \`dstack chain revoke ${option} ${value} --config ${shellWord(fleet.path)}\` prints`
      : `run \`dstack policy revoke ${option} ${value} ${policyOptions(fleet)}\``;
  const others = (values: Iterable<string>, what: string, option: string): Finding[] =>
    [...new Set(values).difference(known)].map((value) =>
      unknownEntry(run, value, `the policy allows the ${what} ${value}, or is about to`, revocation(option, value)),
    );
  // An OS image measures the application, so one that lies can pose as any version.
  const osImages = apps.flatMap(([, { id }]) => versionsOf(view, id).osImages);
  return [
    ...apps.flatMap(([name, app]) => unknownVersions(run, name, app, view)),
    ...others(apps.length === 0 ? [] : [...view.osImages, ...osImages], 'OS image', '--os-image'),
    ...others(view.kmsDevices, 'KMS device', '--kms-device'),
    ...unknownRoots(run, view),
    ...view.foreignOperations.map(({ id, says }) =>
      unknownEntry(run, id, `operation 0x${id} waits in the timelock (${says})`, 'have the signers cancel it'),
    ),
  ];
}

/** The judge compares a store's roots with the replicas'. */
function unknownRoots({ fleet }: Run, { roots }: PolicyView): Finding[] {
  const verified = trustedRoots(fleet);
  return (isOnChain(fleet) ? (roots?.keys ?? []) : []).flatMap((key, epoch) => {
    const text = `the contract has a root of epoch ${epoch} that this folder has not verified. If a colleague has made it, get their copy of the folder. Otherwise do not have it activated, and see \`dstack chain check\``;
    return epoch === 0 || verified[epoch]?.k256_pubkey === key ? [] : [finding('UNKNOWN_ENTRY', String(epoch), text)];
  });
}

/** The OS images and devices that the folder's machines, versions, files and changes have or had. */
async function knownValues({ fleet, machines, retired, replicas }: Picture): Promise<Set<unknown>> {
  // The record of an adopted machine has neither value.
  const shown = replicas
    .filter(serves)
    .flatMap(({ isAdopted, evidence }) => (isAdopted && evidence ? [deviceAndImageOf(fleet, evidence)] : []));
  const ofAdopted = (await Promise.allSettled(shown)).flatMap((one) => (one.status === 'fulfilled' ? [one.value] : []));
  const edits = readChanges(fleet).flatMap((change) => change.edits);
  return new Set([
    ...[...machines, ...retired, ...ofAdopted].flatMap(({ osImage, device }) => [osImage, device]),
    // `dstack dev` allows the OS image of its own guests.
    ...(fleet.isSimulated
      ? Object.keys(Object(parseIfJson(readNamedFile(simulatorFiles(fleet.directory).images))))
      : []),
    ...fleet.replicas.map(({ shape }) => shape.device),
    ...edits.flatMap((edit) => ('device' in edit ? [edit.device] : [])),
    ...edits.flatMap((edit) => (edit.kind === 'allow-version' ? edit.osImages : [])),
    ...[...readApps(fleet).values()].flatMap(({ versions }) => versions.flatMap(({ osImages }) => osImages)),
    ...fleet.apps.flatMap(({ kind, file }) => (kind === 'compose' ? osImagesBeside(file) : [])),
  ]);
}
