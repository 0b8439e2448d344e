import { dirname } from 'node:path';
import { isDatabaseUrl } from '../../policy-service/database/database-url.ts';
import { mayDescendFrom } from '../../kms/policy/file/lineage.ts';
import type { PolicyParts } from '../../kms/policy/file/policy-format.ts';
import { oldestStay } from '../../kms/policy/file/stays.ts';
import type { AppCompose } from '../../guest-agent/app-compose.ts';
import { hex } from '../../lib/encoding/hex.ts';
import { printable } from '../../lib/encoding/printable.ts';
import { CommandError } from '../../lib/errors/command-error.ts';
import type { CommandResult } from '../command-result.ts';
import { LOSE_MUTUAL_TLS } from '../delayed-effects.ts';
import { shellSystem } from '../shared/development/system-file.ts';
import { appIdOf } from '../shared/project/id-of-file.ts';
import {
  bootsOnOldDisk,
  CANNOT_CONVERT,
  SEE_DISKS,
  strandedVersions,
  strandingRefusal,
} from '../shared/project/new-keys.ts';
import { ANYWHERE, namesPlatforms } from '../shared/project/platforms.ts';
import { readAppCompose } from '../shared/project/project.ts';
import { entryOf, refused } from './changes.ts';
import type { PolicyDocument } from './document.ts';
import { assertNoSharedEnclaveImage } from './enclave-images.ts';
import { type FileEdit, loadPolicy } from './edit.ts';
import { announcedPlace, placeOf, type PolicyOptions, usage } from './options.ts';
import { overview } from './overview.ts';
import {
  addPlatforms,
  changeWarnings,
  openWarnings,
  ownersRules,
  removePlatforms,
  rulesOfNewEntry,
  rulesOfOptions,
} from './platforms.ts';
import { editRevoking } from './revocation.ts';
import { edit, type EditResult, numbered, withProblems } from './run-edit.ts';
import { sharedIdNotice } from './shared-id.ts';
import { recordsOf } from '../shared/fleet-folder/records.ts';

export async function allow(file: string | undefined, options: PolicyOptions): Promise<EditResult> {
  const { osImage: images = [], device: devices = [] } = options;
  const hash = versionOf(file, options);
  // A set, since the edit of a database may be repeated.
  const notices = new Set<string>();
  const notes: string[] = [];
  const note = (line: string): void => void notes.push(`Note: ${line}.`);
  const appId = options.appId ?? (file === undefined ? undefined : appIdOf(file, readAppCompose(file), note));
  const given = rulesOfOptions(options);
  const needsApp = hash !== undefined || devices.length > 0 || namesPlatforms(given);
  if (appId === undefined && needsApp) throw usage('--app-id is missing');
  if (!needsApp && images.length === 0)
    throw usage('name an app-compose.json, --compose-hash, --os-image, --device, --platform or --gcp-project');
  const facts = {
    owners: file === undefined || hash === undefined ? ANYWHERE : ownersRules(file, hash),
    isEnclave: hash !== undefined && images.includes(hash),
  };
  const warn = (edited: FileEdit): string[] =>
    appId === undefined ? [] : [...changeWarnings(edited, appId), ...openWarnings(edited, appId, facts)];
  const announce = (): void => notices.forEach((notice) => process.stderr.write(`${printable(notice)}\n`));
  return edit(
    options,
    (policy, path) => {
      const entry = appId === undefined ? [] : (policy.apps(appId)[0] ?? ['apps', appId]);
      const isNew = policy.get(entry) === undefined;
      const before = policy.review().parts;
      if (isNew && hash === undefined) throw usage(`the policy has no application ${appId}: name its app-compose.json`);
      if (hash !== undefined && hasLeaked(hash, policy, entry, options))
        throw new CommandError(
          'REFUSED',
          `version ${hash} had keys that leaked, and gets nothing again: change the application, so that its compose hash is new`,
        );
      if (file !== undefined && appId !== undefined && options.appId === undefined) {
        const rules = policy.review().parts.apps?.get(appId);
        const notice = sharedIdNotice(file, appId, typeof rules === 'object' ? rules.composeHashes : null);
        if (notice !== null) notices.add(notice);
      }
      const compose = file === undefined ? undefined : readAppCompose(file);
      const pin = compose === undefined ? '' : hex(compose.keyProviderId);
      if (pin !== '') assertSafePin(before, pin, firstSafeEpochOf(options));
      const moveNotes =
        appId === undefined || hash === undefined || policy.lists([...entry, 'composeHashes'], hash)
          ? []
          : checkMove(before, appId, compose, options);
      if (appId !== undefined && compose !== undefined && !facts.isEnclave)
        assertBootsUnderNextRoot(before, appId, compose, options);
      if (hash !== undefined) policy.add([...entry, 'composeHashes'], hash);
      for (const image of images) policy.add([...entry, 'osImages'], image);
      for (const device of devices) policy.add([...entry, 'devices'], device);
      if (isNew || devices.length > 0) policy.set([...entry, 'allowAnyDevice'], devices.length === 0);
      assertNoSharedEnclaveImage(before, policy.review().parts);
      // Machines may run under an existing entry, so only an option changes its platforms.
      const added = isNew && !namesPlatforms(given) ? rulesOfNewEntry(path, facts) : given;
      if (appId !== undefined && namesPlatforms(added))
        addPlatforms(policy, entry, entryOf(policy, appId).rules, added);
      if (appId === undefined || hash === undefined) return notes;
      return [
        ...(isNew
          ? notes
          : [
              `Where the policy admits a machine with this version, it gets the keys of the existing application ${appId}.`,
            ]),
        ...(policy.get([...entry, 'leak']) === undefined
          ? []
          : [
              'Note: keys of this application have leaked. Allow only a new version, since the leak record may not list every earlier one.',
            ]),
        ...bootNotes(policy.review().parts, appId, pin),
        ...moveNotes,
      ];
    },
    { verb: 'lists', check: announce, warn },
  );
}

/** A policy without revisions has no list of the versions from before a leak, but its fleet has. */
function hasLeaked(hash: string, policy: PolicyDocument, entry: readonly string[], options: PolicyOptions): boolean {
  return (
    policy.lists([...entry, 'leak', 'composeHashes'], hash) ||
    policy.lists(['leakedComposeHashes'], hash) ||
    (options.policy !== undefined &&
      foldersOf(options).some((directory) => recordsOf({ directory }).leakedVersions.includes(hash)))
  );
}

function assertSafePin({ general }: PolicyParts, pin: string, firstSafe: number): void {
  const root = general?.rootEpochs.findIndex(({ caPubkey }) => caPubkey === pin) ?? -1;
  if (root >= 0 && root < firstSafe)
    throw refused(
      `this version pins root epoch ${root}, which has leaked, so the thief has its keys. Pin the ca_pubkey of the fleet's roots/${firstSafe}.json instead`,
    );
}

/**
 * A version that pins a later root than its application stays on moves the machines that it is deployed to.
 * @returns notes
 * @throws CommandError REFUSED if they would not boot on their disks
 */
function checkMove(parts: PolicyParts, appId: string, file: AppCompose | undefined, options: PolicyOptions): string[] {
  const entry = parts.apps?.get(appId);
  // The disks of revoked versions remain. Only the first version after a leak gets a fresh disk anyway.
  const hasDisks = typeof entry === 'object' && (entry.composeHashes.length > 0 || entry.leak === undefined);
  const stay = hasDisks ? entry.rootEpoch : undefined;
  const laterRoots = stay === undefined ? [] : (parts.general?.rootEpochs.slice(stay + 1) ?? []);
  if (stay === undefined || laterRoots.length === 0 || stay < firstSafeEpochOf(options)) return [];
  if (file === undefined)
    return [`Note: a version that pins a later root than epoch ${stay} may need a fresh disk. ${SEE_DISKS}.`];
  if (!laterRoots.some(({ caPubkey }) => caPubkey === hex(file.keyProviderId))) return [];
  if (options.freshDisk !== true && !bootsOnOldDisk(file)) {
    const lines = strandingRefusal([`This version pins a new root, and ${CANNOT_CONVERT}.`], `Pin root epoch ${stay}`);
    throw new CommandError('REFUSED', lines.join('\n'));
  }
  return ['Note: seal the secrets again for this version. A machine does not boot with those of the earlier root.'];
}

/**
 * An application without a stay gets the keys of a registered root at its activation, on whatever version it runs then.
 * @throws CommandError REFUSED if a machine with this new version would not boot
 */
function assertBootsUnderNextRoot(parts: PolicyParts, appId: string, file: AppCompose, options: PolicyOptions): void {
  const entry = parts.apps?.get(appId);
  if (parts.general === null || typeof entry !== 'object' || entry.rootEpoch !== undefined) return;
  const { rootEpochs, currentRootEpoch: current } = parts.general;
  const next = rootEpochs.slice(current + 1).at(-1);
  const hash = hex(file.hash);
  if (next === undefined || current < firstSafeEpochOf(options) || entry.composeHashes.includes(hash)) return;
  const change = { appId, versions: [hash], root: { pin: next.caPubkey, isActive: false } };
  // `dstack policy move` has asked for the secrets already.
  const stranded = strandedVersions(change, [file], { ...options, reseal: true });
  const keep =
    'The application follows the root that is registered. Keep it on its root with `dstack policy stay --app-id`';
  if (stranded.length > 0) throw new CommandError('REFUSED', strandingRefusal(stranded, keep).join('\n'));
}

/** A boot flow sends no pin, so the policy and the address must lead it to its root. @param pin hex; empty for none */
function bootNotes(parts: PolicyParts, appId: string, pin: string): string[] {
  const entry = parts.apps?.get(appId);
  if (parts.general === null || typeof entry !== 'object') return [];
  const { rootEpochs, currentRootEpoch: current } = parts.general;
  const own = Math.min(entry.rootEpoch ?? current, current);
  const root = pin === '' ? own : rootEpochs.findIndex(({ caPubkey }) => caPubkey === pin);
  if (root > current) return [`Note: this version pins root epoch ${root}, and gets no keys before its activation.`];
  if (root >= 0 && root < own)
    return [
      `Note: this version pins root epoch ${root}, but the application is on ${own}, so a dstack guest does not boot with it. Pin the root that \`dstack kms epochs\` shows as current.`,
    ];
  const shown = shownRoot(parts);
  if (root <= shown) return [];
  return [
    `Note: the usual address of the KMS shows root epoch ${shown}. A dstack guest with this version needs kms_urls like https://root-${root}.<name of the KMS>:<port>.`,
  ];
}

/** The policy shows no leak of a root, but the folder of a fleet does. */
export function firstSafeEpochOf(options: PolicyOptions): number {
  return Math.max(...foldersOf(options).map((directory) => recordsOf({ directory }).firstSafeEpoch));
}

/** The folders that may be that of this policy's fleet. */
function foldersOf(options: PolicyOptions): string[] {
  const practice = options.policy === undefined ? shellSystem()?.directory : undefined;
  const place = placeOf(options);
  return ['.', isDatabaseUrl(place) ? (practice ?? '.') : dirname(place)];
}

/** The oldest root in use, which the usual address of the KMS shows. */
export function shownRoot({ general, apps }: PolicyParts): number {
  return Math.min(general?.currentRootEpoch ?? 0, oldestStay(apps).oldestRootEpoch ?? Infinity);
}

const AFTER_REVOCATION = `Running instances keep the keys they have until they restart. ${LOSE_MUTUAL_TLS}`;

/** An entry stays when its last version goes: it holds the key epoch and the restrictions of the application. */
export async function revoke(file: string | undefined, options: PolicyOptions): Promise<EditResult> {
  const { appId, osImage: images = [] } = options;
  const hash = versionOf(file, options);
  if (namesPlatforms(rulesOfOptions(options))) {
    if (appId === undefined || hash !== undefined || images.length > 0)
      throw usage('platforms and projects hold for all versions of an application: give only --app-id with them');
    return revokePlatforms(appId, options);
  }
  const namesApp = hash !== undefined || appId !== undefined;
  if (namesApp ? images.length > 0 : images.length === 0)
    throw usage('name either an application (app-compose.json, --compose-hash, --app-id) or --os-image');
  return editRevoking(options, {
    named: namesApp ? [String(hash ?? appId)] : images,
    remove(policy) {
      const removeIn = (entries: readonly (readonly string[])[], list: string, value?: string): string[] =>
        entries.filter((entry) => policy.remove([...entry, list], value)).map(() => String(value ?? appId));
      if (namesApp) return removeIn(policy.apps(appId), 'composeHashes', hash);
      return images.flatMap((image) => removeIn([[], ...policy.apps()], 'osImages', image));
    },
    note: AFTER_REVOCATION,
  });
}

function revokePlatforms(appId: string, options: PolicyOptions): Promise<EditResult> {
  return editRevoking(options, {
    named: [...(options.platform ?? []), ...(options.gcpProject ?? [])],
    remove: (policy) => removePlatforms(policy, appId, options),
    lack: (values) => `the policy does not allow ${values} for ${appId}`,
    note: AFTER_REVOCATION,
    warn: (edited) => changeWarnings(edited, appId),
  });
}

export async function listPolicy(options: PolicyOptions, isTerminal = false): Promise<CommandResult> {
  const path = announcedPlace(options);
  const policy = await loadPolicy(path);
  const { parts, problems, lines } = policy.review();
  const apps = Object.fromEntries([...(parts.apps ?? [])].filter(([, entry]) => typeof entry !== 'string'));
  return withProblems(
    isTerminal ? await overview(path, parts, policy.number) : lines,
    { ...parts.general, kms: parts.kms, apps, ...numbered(policy) },
    problems,
    mayDescendFrom(policy.get([]))(policy.revision) ? [] : [editedByHand(policy.number)],
  );
}

const editedByHand = (number: number): string =>
  `Warning: revision ${number} was edited by hand. Run \`dstack policy renumber\` on this file before you put it in force.`;

function versionOf(file: string | undefined, { composeHash }: PolicyOptions): string | undefined {
  if (file !== undefined && composeHash !== undefined) throw usage('give a file or --compose-hash, not both');
  return file === undefined ? composeHash : hex(readAppCompose(file).hash);
}
