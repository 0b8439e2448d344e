// Makes the files of an application's next version, and finds its hash.
import { measureEnclave } from '../../image/enclave.ts';
import { init } from '../../init/command.ts';
import { kmsUrlsOf } from '../../shared/fleet-file/cloud-file.ts';
import type { AppEntry, FleetFile } from '../../shared/fleet-file/entries.ts';
import { osImageOf } from '../../shared/evidence/os-image.ts';
import { namedFileExists, namedPath } from '../../shared/fleet-folder/named-files.ts';
import { recordsOf } from '../../shared/fleet-folder/records.ts';
import { type Root, trustedRoots } from '../../shared/fleet-folder/roots.ts';
import { platformRulesIn } from '../../shared/project/platforms.ts';
import { plainHex, readExpectIn } from '../../shared/project/project.ts';
import { allowedPlatforms } from '../../../attestation/platform-rules.ts';
import { terminalIo } from '../../terminal-io.ts';
import {
  type App,
  appFolder,
  draftVersion,
  productionIdBeside,
  readApps,
  type Version,
  versionFolder,
  writeEnclaveFiles,
} from '../folder/apps.ts';
import { gcpImageHash, saveCloudConfig, saveCloudProject, updateCloudProject } from '../folder/cloud-project.ts';
import { readMachines } from '../folder/machines.ts';
import { imageFolderOf, projectText } from '../machines/gcp/files.ts';
import { isOnChain } from '../policy/by-hand.ts';
import { refused, type Run } from '../run.ts';
import { shortHash, versionName } from './version-name.ts';

type Facts = Pick<Version, 'composeHash' | 'osImages' | 'platforms' | 'gcpProjects'>;

export interface Pinned {
  readonly epoch: number;
  readonly root: Root;
}

/** The newest verified root, which new versions pin. It is null while that has leaked, or before the first. */
export function rootToPin(fleet: FleetFile): Pinned | null {
  const [roots, { leak, firstSafeEpoch }] = [trustedRoots(fleet), recordsOf(fleet)];
  const [epoch, root] = [roots.length - 1, roots.at(-1)];
  return root === undefined || epoch < Math.max(firstSafeEpoch, leak?.rootEpoch ?? 0) ? null : { epoch, root };
}

/** Keeps the KMS, the pin and the id in each enclave's agent.toml up to date. */
export async function writeEnclaveSettings({ fleet, say }: Run): Promise<void> {
  const enclaves = fleet.apps.filter(({ kind }) => kind === 'enclave');
  const pin = enclaves.length === 0 ? undefined : rootToPin(fleet)?.root.ca_pubkey;
  if (pin === undefined) return;
  const apps = readApps(fleet);
  for (const { name } of enclaves) {
    const id = apps.get(name)?.id;
    if (
      id !== undefined &&
      (await writeEnclaveFiles(fleet, name, { kms_urls: kmsUrlsOf(fleet), key_provider_id: pin, app_id: id }))
    )
      say(`Wrote the settings of ${name} to ${appFolder(fleet, name)}. Build its next version from that folder.`);
  }
}

/**
 * Returns the version that the application's files are now: one of its earlier ones, or a new one.
 * @param apps the records of all applications, with the versions that are not saved yet
 */
export async function presentVersion(
  run: Run,
  entry: AppEntry,
  app: App,
  pinned: Pinned,
  apps: ReadonlyMap<string, App>,
): Promise<Version> {
  const { fleet } = run;
  const { name } = entry;
  const earlierOf = ({ composeHash }: Facts): Version | undefined =>
    app.versions.find((one) => shortHash(one.composeHash) === shortHash(composeHash));
  const summary: string[] = [];
  const fill = (folder: string): Promise<Facts> => describeWorkload(run, entry, app.id, pinned.root, folder, summary);
  const facts =
    entry.kind === 'enclave'
      ? await describeEnclave(fleet, entry, apps)
      : await draftVersion(fleet, name, fill, (draft) => earlierOf(draft) === undefined);
  const earlier = earlierOf(facts);
  if (earlier !== undefined && earlier.composeHash !== facts.composeHash)
    throw refused(`another version has the name ${versionName(name, facts)} too. Change ${entry.file}`);
  if (earlier !== undefined && earlier.root !== pinned.root.k256_pubkey)
    throw refused(
      `${entry.file} is ${versionName(name, earlier)}, which pins another root than epoch ${pinned.epoch}. Build it again from ${appFolder(fleet, name)}`,
    );
  if (fleet.gcp !== null && entry.kind !== 'enclave')
    await updateProject(run, entry, versionFolder(fleet, name, earlier ?? facts));
  if (earlier === undefined) for (const line of summary) run.say(line);
  const own = {
    rootEpoch: pinned.epoch,
    root: pinned.root.k256_pubkey,
    wasAllowed: false,
    request: null,
  };
  return { ...(earlier ?? own), ...facts };
}

/** Writes the values that are no part of the version: the paths of this workstation, and the zone. */
async function updateProject({ fleet, say }: Run, entry: AppEntry, folder: string): Promise<void> {
  await saveCloudConfig(folder, imageFolderOf(fleet), kmsUrlsOf(fleet));
  // Without a zone of its own, a workload stays where it is when the replicas move.
  const before = await updateCloudProject(folder, entry.zone);
  if (before !== null)
    say(
      `${entry.name} is now deployed to ${entry.zone}. If it has a machine in ${before}, that stays until you delete it.`,
    );
}

/** One hash stands for an enclave's version and for its OS image. */
export async function enclaveHash(file: string): Promise<string> {
  return String(Reflect.get(Object((await measureEnclave(file)).json), 'os_image_hash'));
}

async function describeEnclave(
  fleet: FleetFile,
  { name, file }: AppEntry,
  apps: ReadonlyMap<string, App>,
): Promise<Facts> {
  if (!namedFileExists(file))
    throw refused(`${file} does not exist. Build it from ${appFolder(fleet, name)}, as docs/guides/cloud.md shows`);
  const hash = await enclaveHash(file);
  // An enclave chooses its id, so it would get the keys of each application that lists its image.
  for (const [other, { versions }] of apps)
    if (other !== name && versions.some(({ composeHash }) => composeHash === hash))
      throw refused(`${file} is an image of ${other}. Build an image for each application`);
  return { composeHash: hash, osImages: [hash], platforms: ['nitro'], gcpProjects: null };
}

/**
 * Runs `dstack init` into that folder. Where dstack-app.toml is silent, the replicas' values apply.
 * @param summary gets the lines that describe the version
 */
async function describeWorkload(
  { fleet, say }: Run,
  entry: AppEntry,
  appId: string,
  root: Root,
  folder: string,
  summary: string[],
): Promise<Facts> {
  const { gcp } = fleet;
  const { name, file } = entry;
  const deployed = entry.id === null ? productionIdBeside(file) : null;
  if (deployed !== null && deployed !== appId)
    throw refused(
      `\`dstack init\` has described ${file} under the id ${deployed}, but ${name} has another id, and so other keys. If it is deployed under that id, name it [app.${name}-1] with id = "${deployed}" in ${fleet.path}. Otherwise remove that expect.json`,
    );
  const places = gcp === null ? {} : { platforms: ['gcp-tdx' as const], gcp_projects: [String(gcp.number)] };
  const defaults = {
    members: gcp === null ? {} : { secure_time: true },
    production: { os_images: [await osImageFor(fleet)], ...places },
  };
  const options = {
    rootCa: root.ca_pubkey,
    appId,
    output: folder,
    osImage: [],
    keepPrevious: false,
    force: false,
    defaults,
  };
  const { text } = await init(file, options, { ...terminalIo(), err: say });
  // The first line names the draft's folder.
  summary.push(`${name}, from ${file}:`, ...text.slice(1));
  const expected = readExpectIn(folder);
  const rules = platformRulesIn(expected);
  if (gcp !== null) {
    // An upgrade deletes the machine of the application's name.
    if (readMachines(fleet).some((one) => one.name === name))
      throw refused(`a KMS has the name ${name} too. Retire it first`);
    const [imageFolder, zone] = [
      imageFolderOf(fleet),
      entry.zone ?? fleet.replicas.flatMap((one) => one.zone ?? [])[0] ?? '',
    ];
    await saveCloudProject(folder, projectText(gcp, { name, zone, appId, imageFolder, keyProvider: 'kms' }));
  }
  return {
    composeHash: plainHex(String(expected.composeHashes?.[0])),
    osImages: (expected.osImages ?? []).map(plainHex),
    platforms: allowedPlatforms(rules) ?? ['tdx'],
    gcpProjects: rules.gcpProjects,
  };
}

/** The hash of the OS image that the replicas boot. */
async function osImageFor(fleet: FleetFile): Promise<string> {
  if (fleet.gcp !== null) return gcpImageHash(imageFolderOf(fleet));
  const folder = fleet.replicas.flatMap(({ shape }) => shape.os_image ?? [])[0];
  const hash =
    folder === undefined
      ? readMachines(fleet).flatMap(({ osImage }) => osImage ?? [])[0]
      : (await osImageOf(namedPath(fleet.directory, folder), null)).hash;
  if (typeof hash !== 'string') throw refused(`no OS image is known: set machine.os_image in ${fleet.path}`);
  return hash;
}

/** Says how the applications get versions for a root that awaits its activation. */
export function allowAdvice(fleet: FleetFile): string[] {
  const { apps } = fleet;
  if (apps.length === 0) return [];
  const rebuild = apps.some(({ kind }) => kind === 'enclave') ? 'Build each enclave again, and run' : 'Run';
  const step = `${rebuild} \`dstack fleet allow ${apps.map(({ name }) => name).join(' ')}\``;
  return isOnChain(fleet)
    ? [`${step}, so that the activation allows versions that pin the new root.`]
    : [`${step} after the activation, to allow versions that pin the new root.`];
}
