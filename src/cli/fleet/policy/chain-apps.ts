// Finds the calls for the edits of applications, each of which has a contract of its own.
import { PLATFORM_NAMES, platformOf, type TeeVariant } from '../../../attestation/tee-variant.ts';
import { contractFunction, type Hex } from '../../../kms/policy/chain/abi.ts';
import { APP } from '../../../kms/policy/chain/functions.ts';
import { accountOf } from '../../chain/accounts.ts';
import { addEntries } from '../../chain/add-entries.ts';
import { listAllowed } from '../../chain/allowed-entries.ts';
import { isApplication, registerApp } from '../../chain/application.ts';
import { cancelAdditions } from '../../chain/cancellations.ts';
import { removedEntries } from '../../chain/contract-history.ts';
import { inParallel } from '../../chain/in-parallel.ts';
import { findOrCreateApp } from '../../chain/new-application.ts';
import type { Plan } from '../../chain/plan.ts';
import { removeEntries } from '../../chain/remove-entries.ts';
import { appRows, kmsRows, type Rows } from '../../chain/rows.ts';
import type { FleetFile } from '../../shared/fleet-file/fleet-file.ts';
import { versionName } from '../apps/version-name.ts';
import { readApps } from '../folder/apps.ts';
import { refused } from '../run.ts';
import { ownerOf } from './chain-owner.ts';
import type { EditOf } from './change.ts';
import type { AppVersions } from './policy.ts';

const VARIANTS = Object.keys(PLATFORM_NAMES) as TeeVariant[];
const ANY_PLATFORM = contractFunction<[], boolean>('allowAnyTeeVariant()', 'bool')();

const prefixed = (value: string): Hex => `0x${value}`;

/** Returns the id of the application with this name, or else plans its creation. */
export async function findOrCreate(plan: Plan, rows: Rows, fleet: FleetFile, name: string): Promise<Hex | undefined> {
  const owner = await ownerOf(plan, fleet);
  // Google may start a workload on any host, and a listed device would then cost it a delay.
  return findOrCreateApp(plan, rows, { newApp: name, anyDevice: true, ...(owner !== null && { owner }) });
}

/** An id counts once its block is final, since it may change until then. */
export async function finalIdOf(plan: Plan, fleet: FleetFile, name: string): Promise<string | null> {
  const id = await findOrCreate(plan.branch(), await kmsRows(plan), fleet, name);
  return id !== undefined && (await plan.view.confirmed.hasCode(id)) ? id.slice(2) : null;
}

/** A call to another owner's contract would revert the whole change. */
async function contractOf(
  plan: Plan,
  fleet: FleetFile,
  { name, appId }: Record<'name' | 'appId', string>,
): Promise<Hex> {
  const contract = prefixed(appId);
  if (!(await plan.view.head.hasCode(contract)) || !(await isApplication(plan.view, contract)))
    throw refused(`${contract} is not the contract of an application. Correct the id of ${name} in ${fleet.path}`);
  const owner = await accountOf(plan.view.head, contract, 'owner');
  if (owner !== (await ownerOf(plan, fleet)))
    throw refused(
      `the contract of ${name} belongs to ${owner ?? 'nobody'}, and not to the owner of DstackKms. Have it transferred, or take ${name} out of ${fleet.path} and use \`dstack chain\` for it`,
    );
  return contract;
}

/** @param isNewRoot an earlier edit of the change registers the root that the version pins */
export async function planVersion(
  plan: Plan,
  rows: Rows,
  fleet: FleetFile,
  edit: EditOf<'allow-version'>,
  isNewRoot: boolean,
): Promise<void> {
  const { name, rootEpoch } = edit;
  const [appId, hash, osImage] = [
    await contractOf(plan, fleet, edit),
    prefixed(edit.composeHash),
    edit.osImages.map(prefixed),
  ];
  const isForNextRoot = rootEpoch > rows.current;
  // Nothing shows the pin of an enclave, but no image from before a root can have that root's pin.
  if (isForNextRoot && (await plan.historyOf(appId)).changes.some(({ adds, value }) => adds && value === hash))
    throw refused(
      `${versionName(name, edit)} was allowed before root epoch ${rootEpoch}, so it cannot pin that root. Revoke it, and build ${name} again`,
    );
  await addEntries(plan, rows, { osImage });
  if (isForNextRoot) await addEntries(plan, rows, { rootEpoch, osImage }, isNewRoot);
  // The OS image for Google Cloud also boots on anybody's TDX host.
  if ((await plan.view.head.probe(appId, ANY_PLATFORM)) === true) {
    plan.add(
      'owner',
      appId,
      'setAllowedTeeVariants(string[])',
      VARIANTS.filter((variant) => edit.platforms.includes(platformOf(variant))),
    );
    plan.add('owner', appId, 'setAllowAnyTeeVariant(bool)', false);
  }
  await registerApp(plan, rows, { appId, composeHash: [hash] }, 'register');
}

export async function planRemoval(
  plan: Plan,
  fleet: FleetFile,
  edit: EditOf<'remove-version' | 'remove-other-versions'>,
): Promise<void> {
  const appId = await contractOf(plan, fleet, edit);
  const hashes =
    edit.kind === 'remove-version'
      ? [edit.composeHash]
      : [...new Set([...edit.known, ...(await presentVersions(plan, appId))]).difference(new Set(edit.kept))];
  const options = { appId, composeHash: hashes.toSorted().map(prefixed) };
  await removeEntries(plan, await appRows(plan, appId), options);
  await cancelAdditions(plan, options);
}

/** Searches the events. A version counts as listed in any app epoch. */
async function versionsIn(plan: Plan, appId: Hex): Promise<AppVersions> {
  const { entries } = await listAllowed(plan, await appRows(plan, appId));
  const versions = entries.filter(({ option }) => option === '--compose-hash');
  const hashesOf = (some: readonly { readonly value: Hex }[]): string[] => some.map(({ value }) => value.slice(2));
  return {
    listed: hashesOf(versions.filter(({ epochs }) => epochs.length > 0)),
    queued: hashesOf(versions.filter(({ epochs }) => epochs.length === 0)),
    removed: hashesOf(removedEntries(await plan.historyOf(appId)).filter(({ list }) => list.option === 'composeHash')),
    osImages: [],
  };
}

async function presentVersions(plan: Plan, appId: Hex): Promise<string[]> {
  const { listed, queued } = await versionsIn(plan, appId);
  return [...listed, ...queued];
}

/** The ids of the applications that have a version, or are about to, apart from those with these ids. */
export async function otherApplications(plan: Plan, { contract }: Rows, known: readonly string[]): Promise<string[]> {
  const knownIds = new Set(known.map(prefixed));
  const others = (await plan.historyOf(contract)).applications.filter((id) => !knownIds.has(id));
  const found = await inParallel(others, async (id) => {
    // A contract with rules of its own has no list that could show it to be empty.
    const hasLists = (await plan.view.head.probe(id, APP.allowAnyDevice)) !== null;
    return hasLists && (await presentVersions(plan, id)).length === 0 ? [] : [id.slice(2)];
  });
  return found.flat();
}

/** The versions of the applications that the folder has named, and a doubt about each that may run anywhere. */
export async function readApplications(plan: Plan, fleet: FleetFile) {
  const apps = await inParallel(readApps(fleet), async ([name, { id }]) => {
    const versions = await versionsIn(plan, prefixed(id));
    const anywhere = versions.listed.length > 0 ? await plan.view.head.probe(prefixed(id), ANY_PLATFORM) : false;
    const remedy =
      anywhere === null
        ? 'Its contract cannot list platforms'
        : `Run \`dstack fleet allow ${name}\`, which confines it`;
    return {
      id,
      versions,
      doubts:
        anywhere === false ? [] : [`a copy of ${name} gets its keys on every platform that the KMS serves. ${remedy}`],
    };
  });
  return {
    versions: new Map(apps.map(({ id, versions }) => [id, versions])),
    doubts: apps.flatMap(({ doubts }) => doubts),
  };
}
