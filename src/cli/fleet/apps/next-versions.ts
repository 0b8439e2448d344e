// An application follows a new root with a version that pins it. Where nothing can stay, the activation needs that version.
import { parseAppCompose } from '../../../guest-agent/app-compose.ts';
import type { AppEntry } from '../../shared/fleet-file/entries.ts';
import { recordsOf } from '../../shared/fleet-folder/records.ts';
import { newestServed } from '../../shared/fleet-folder/roots.ts';
import { bootsOnOldDisk, CANNOT_CONVERT, SEE_DISKS } from '../../shared/project/new-keys.ts';
import { finding, PersonMustAct, stoppedAt } from '../finding.ts';
import { type App, appFolder, readApps, readManifestOf, type Version } from '../folder/apps.ts';
import { readPolicy } from '../policy/change-policy.ts';
import { versionsOf } from '../policy/policy.ts';
import { policyOf } from '../policy/store-contents.ts';
import type { Run } from '../run.ts';
import { versionName } from './version-name.ts';

/** The newest root that the application's machines may have booted under; undefined if it has never had a version. */
async function rootInUse({ fleet }: Run, { id: statedId }: AppEntry, app: App): Promise<number | undefined> {
  const epochs = app.versions.flatMap(({ wasAllowed, rootEpoch }) => (wasAllowed ? [rootEpoch] : []));
  if (epochs.length > 0) return Math.max(...epochs);
  if (statedId === null) return undefined;
  const policy = await policyOf(fleet);
  if (policy === null) return newestServed(fleet);
  const entry = policy.apps?.get(app.id);
  return typeof entry === 'object' ? (entry.rootEpoch ?? newestServed(fleet)) : undefined;
}

/** @throws Stopped if this version would move a workload to a new root, under which its disks do not open */
export async function demandBootUnderNewRoot(run: Run, entry: AppEntry, app: App, version: Version): Promise<void> {
  const { fleet, newKeys, say } = run;
  const from = await rootInUse(run, entry, app);
  if (from === undefined || from >= version.rootEpoch) return;
  // Leaving a leaked root is no planned rotation.
  const { firstSafeEpoch, leak } = recordsOf(fleet);
  if (from < Math.max(firstSafeEpoch, leak?.rootEpoch ?? 0)) return;
  const moves = `${versionName(entry.name, version)} pins root epoch ${version.rootEpoch}`;
  const file = readManifestOf(fleet, entry.name, version);
  if (newKeys?.freshDisk === true || (file !== null && bootsOnOldDisk(parseAppCompose(file))))
    return say(
      `Note: ${moves}. Once it is allowed, a machine of ${entry.name} boots only with that version, and with secrets that are sealed again.`,
    );
  throw stoppedAt('APPLICATIONS_STRANDED', app.id, [
    `${moves}, and ${CANNOT_CONVERT}. It was not allowed.`,
    `Add --fresh-disk if its owner will copy the data out and deploy on fresh disks. ${SEE_DISKS}.`,
  ]);
}

/** @throws PersonMustAct while a named application has a version now, and would have none for this root epoch */
export async function demandNextVersions(run: Run, epoch: number): Promise<void> {
  const { fleet, withoutApps = [] } = run;
  const isNext = ({ rootEpoch, request }: Version): boolean => rootEpoch === epoch && request?.to === 'allow';
  const lacking = [...readApps(fleet)].filter(
    ([, { id, versions }]) => !withoutApps.includes(id) && !versions.some(isNext),
  );
  const view = lacking.length === 0 ? null : await readPolicy(run, true);
  if (view === null || view.canStay || view.roots?.current === epoch) return;
  const findings = lacking
    .filter(([, { id }]) => versionsOf(view, id).listed.length > 0)
    .map(([name, { id }]) => {
      // An enclave's agent asks for the root of its pin, which an open epoch still serves.
      const isEnclave = fleet.apps.some((one) => one.name === name && one.kind === 'enclave');
      const effect = isEnclave ? 'would go on with the keys of the earlier root' : 'could not boot';
      const step = isEnclave ? `Build it again from ${appFolder(fleet, name)}, and run` : 'Run';
      const command = `dstack fleet allow ${name}`;
      const text = `Waiting for you: ${name} ${effect} after the activation, since no version of it pins root epoch ${epoch}. ${step} \`${command}\`, or add --without ${name}.`;
      return finding('APPLICATIONS_STRANDED', id, text, command);
    });
  if (findings.length > 0) throw new PersonMustAct(...findings);
}
