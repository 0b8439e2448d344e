// Finds the versions in the contracts whose machines would no longer boot after a new root or app epoch.
import type { Hex } from '../../kms/policy/chain/abi.ts';
import { APP } from '../../kms/policy/chain/functions.ts';
import { hex } from '../../lib/encoding/hex.ts';
import { CommandError } from '../../lib/errors/command-error.ts';
import type { NewKeysOptions } from '../shared-options.ts';
import { bootsOnOldDisk, composeFilesOf, strandedVersions, strandingRefusal } from '../shared/project/new-keys.ts';
import { listAllowed } from './allowed-entries.ts';
import { inParallel } from './in-parallel.ts';
import { entryChangeIn, LISTS, reaches } from './known-calls.ts';
import type { ChainOptions } from './options.ts';
import type { Plan } from './plan.ts';
import { publishedRoots } from './roots.ts';
import { appRows, isListed, type Rows } from './rows.ts';

export const KEEP_ROOT = 'A contract cannot keep an application on its root. Put the activation off';

const [IMAGES] = LISTS;

/**
 * The versions of the current app epoch, each with its epochs, apart from enclaves and those whose revocation waits in
 * a timelock. Only an enclave's hash is an OS image too.
 */
async function versionsWithDisk(plan: Plan, kms: Rows, app: Rows): Promise<Map<string, readonly number[]>> {
  const { entries } = await listAllowed(plan.branch(), app);
  const removals = (await plan.waitingCalls(app.contract))
    .flatMap(({ data }) => entryChangeIn(data) ?? [])
    .filter((change) => !change.adds && change.list.option === 'composeHash' && reaches(change, app.current));
  const versions = new Map<string, readonly number[]>();
  for (const { option, value, epochs } of entries) {
    if (option !== '--compose-hash' || !epochs.includes(Number(app.current))) continue;
    if (removals.some((change) => change.value === value)) continue;
    const isEnclave = await plan.view.head.probe(kms.contract, isListed({ list: IMAGES, value }, kms.current));
    if (isEnclave !== true) versions.set(value.slice(2), epochs);
  }
  return versions;
}

/** After a leak the earlier versions are revoked, so none is found. */
export async function strandedByAppEpoch(plan: Plan, kms: Rows, app: Rows, options: ChainOptions): Promise<string[]> {
  if (options.freshDisk === true) return [];
  const [appId, versions] = [app.contract.slice(2), await versionsWithDisk(plan, kms, app)];
  const next = Number(app.current) + 1;
  const lapsing = [...versions].filter(
    ([hash, epochs]) => !epochs.includes(next) && !options.composeHash?.includes(`0x${hash}`),
  );
  for (const [hash] of lapsing) versions.delete(hash);
  return [
    ...lapsing.map(([hash]) => `Version ${hash} of ${appId} is not in app epoch ${next}. Name it too, or revoke it.`),
    ...strandedVersions({ appId, versions: [...versions.keys()], root: null }, composeFilesOf(options), options),
  ];
}

/**
 * Nothing stays on its root here. So an application also passes with one version that pins the new root and keeps its
 * disk, which replaces the others after the activation.
 * @param decided the ids of the applications whose owners have chosen already
 */
export async function strandedByRoot(
  plan: Plan,
  kms: Rows,
  pin: string,
  options: NewKeysOptions,
  decided: readonly string[] = [],
): Promise<string[]> {
  if (options.freshDisk === true) return [];
  const files = composeFilesOf(options);
  const successors = files.filter((file) => hex(file.keyProviderId) === pin && bootsOnOldDisk(file));
  const ids = (await plan.historyOf(kms.contract)).applications.filter((id) => !decided.includes(id.slice(2)));
  const found = await inParallel(ids, async (id: Hex) => {
    const appId = id.slice(2);
    if ((await plan.view.head.probe(id, APP.allowAnyDevice)) === null)
      return [`The contract of ${appId} has rules of its own, so its versions are not known.`];
    const versions = await versionsWithDisk(plan, kms, await appRows(plan, id));
    if (successors.some(({ hash }) => versions.has(hex(hash)))) return [];
    return strandedVersions({ appId, versions: [...versions.keys()], root: { pin, isActive: false } }, files, options);
  });
  return found.flat();
}

/** For `dstack chain register`. A fleet has a check of its own, which knows its leaks and its named applications. */
export async function demandBootUnderRoot(plan: Plan, kms: Rows, epoch: number, options: ChainOptions): Promise<void> {
  const pin = (await publishedRoots(plan))[epoch]?.ca.slice(2) ?? '';
  const stranded = await strandedByRoot(plan, kms, pin, options);
  if (stranded.length > 0) throw new CommandError('REFUSED', strandingRefusal(stranded, KEEP_ROOT).join('\n'));
}
