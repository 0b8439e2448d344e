// Decides whether an application's machines still boot under new keys. Only a version's app-compose.json can show
// that, so a version without its file counts as one that does not.
import { parseJsonDocument } from '../../../client/json-document.ts';
import type { AppCompose } from '../../../guest-agent/app-compose.ts';
import { hex } from '../../../lib/encoding/hex.ts';
import type { NewKeysOptions } from '../../shared-options.ts';
import { readAppCompose } from './project.ts';

export const SEE_DISKS = 'See "Disks" in docs/guides/rotating-keys.md';

/** The root that an application moves to. */
export interface NewRoot {
  /** Its ca_pubkey in hex. */
  readonly pin: string;
  /** Machines may have booted under it already. */
  readonly isActive: boolean;
}

export interface KeyChange {
  readonly appId: string;
  /** The compose hashes that its machines may run, without those of enclaves, which have no disk. */
  readonly versions: readonly string[];
  /** null if only the app epoch changes. */
  readonly root: NewRoot | null;
}

export const composeFilesOf = ({ compose = [] }: NewKeysOptions): AppCompose[] =>
  compose.map((path) => readAppCompose(path));

/** True if a guest converts its disk to new keys, formats it at every boot, or has a disk key that no KMS gives. */
export function bootsOnOldDisk({ text, keyProvider }: AppCompose): boolean {
  if (keyProvider !== 'kms') return true;
  const file = parseJsonDocument(text, 'app compose');
  const requirements = file.value('manifest_version') === '3' ? file.optionalObject('requirements') : null;
  return ['unsafe_allow_disk_migration', 'ephemeral_data_disk'].some((name) => requirements?.value(name) === true);
}

export const CANNOT_CONVERT =
  'cannot open its old disk, since its app-compose.json lacks requirements.unsafe_allow_disk_migration';

const OTHER_PIN =
  'pins another root, so even a fresh disk does not help. It must not be allowed when the application moves';

function obstacleOf(file: AppCompose | undefined, root: NewRoot | null, reseals: boolean): string | null {
  if (file === undefined)
    return 'is not known to open its old disk. If it does, give its app-compose.json to --compose';
  if (file.keyProvider !== 'kms') return null;
  const pin = hex(file.keyProviderId);
  const pinsNewRoot = pin === root?.pin;
  if (pinsNewRoot && root.isActive) return null;
  if (root !== null && pin !== '' && !pinsNewRoot) return OTHER_PIN;
  if (!bootsOnOldDisk(file)) return CANNOT_CONVERT;
  // A version that pins the next root has yet to be deployed, and gets its secrets then.
  if (reseals || pinsNewRoot || file.allowedEnvs.length === 0) return null;
  return 'cannot open its sealed secrets. Add --reseal if its owner will seal them again before a machine restarts';
}

/** A sentence for each version whose machines would no longer boot. */
export function strandedVersions(
  { appId, versions, root }: KeyChange,
  files: readonly AppCompose[],
  { freshDisk = false, reseal = false }: NewKeysOptions,
): string[] {
  const byHash = new Map(files.map((file) => [hex(file.hash), file]));
  return versions.flatMap((hash) => {
    const obstacle = obstacleOf(byHash.get(hash), root, reseal);
    // A fresh disk does not help a version whose pin the KMS will no longer serve.
    const counts = freshDisk ? obstacle === OTHER_PIN : obstacle !== null;
    return counts ? [`Version ${hash} of ${appId} ${obstacle}.`] : [];
  });
}

/** Machines may still have the disks of revoked versions, and the next version must open them. */
export function unknownDisks(appId: string, allowed: readonly string[], { freshDisk }: NewKeysOptions): string[] {
  return allowed.length > 0 || freshDisk === true
    ? []
    : [
        `Application ${appId} has no allowed version, so none is known to open its old disks. Allow the next version first.`,
      ];
}

const LISTED_VERSIONS = 20;

/** The lines of a refusal. @param keep how the applications keep their present keys */
export function strandingRefusal(stranded: readonly string[], keep: string): string[] {
  const more = stranded.length - LISTED_VERSIONS;
  return [
    'nothing was changed, since machines would not boot under the new keys:',
    ...stranded.slice(0, LISTED_VERSIONS).map((line) => `  ${line}`),
    ...(more > 0 ? [`  ${more} more versions are not listed.`] : []),
    `${keep}, or add --fresh-disk if the owner will copy the data out and deploy on fresh disks. ${SEE_DISKS}.`,
  ];
}

export const KEEP_APP_EPOCH = 'Keep the present app epoch';

/** What remains to be done once an application has new keys. */
export function stepsAfter({ freshDisk = false, reseal = false }: NewKeysOptions): string[] {
  if (freshDisk)
    return ['Its machines no longer boot on their old disks. Seal its secrets again, and deploy it on fresh disks.'];
  return [
    ...(reseal ? ['Seal its secrets again now. A machine does not boot until it has the new file.'] : []),
    'Restart each of its machines before you deploy a version that cannot convert its disk.',
  ];
}
