// `dstack fleet allow`. It is the only command that asks for a version.
import { CommandError } from '../../../lib/errors/command-error.js';
import { pastOfApp, type PolicyPast, readPast } from '../../policy/past.js';
import type { AppEntry } from '../../shared/fleet-file/entries.js';
import { kmsUrlsOf } from '../../shared/fleet-file/cloud-file.js';
import { newestServed } from '../../shared/fleet-folder/roots.js';
import { shellWord } from '../../shell-word.js';
import { APPLY, finding, PersonMustAct, stoppedAt } from '../finding.js';
import { type App, readApps, saveApps, type Version, versionFolder } from '../folder/apps.js';
import { cloudConfigFile } from '../folder/cloud-project.js';
import { AFTER_LEAK, isReplacingRoot } from '../leak/open-leak.js';
import { recordsOf } from '../../shared/fleet-folder/records.js';
import { converge } from '../planner/converge.js';
import { RULES } from '../planner/rules.js';
import { readPolicy } from '../policy/change-policy.js';
import { type PolicyView, versionsOf } from '../policy/policy.js';
import { unknownVersions } from '../policy/unknown-entries.js';
import { refused, type Run, warn } from '../run.js';
import { demandBootUnderNewRoot } from './next-versions.js';
import { allowancesDue, creationsDue, lastChangeNumber } from './requests.js';
import { versionName } from './version-name.js';
import { type Pinned, presentVersion, rootToPin, writeEnclaveSettings } from './versions.js';

export async function allow(run: Run, names: readonly string[]): Promise<readonly string[]> {
  const { fleet } = run;
  const entries = [...new Set(names)].map((name) => entryNamed(run, name));
  const isInLeak = isReplacingRoot(recordsOf(fleet).leak);
  const pinned = rootToPin(fleet);
  if (pinned === null) {
    const command = isInLeak ? AFTER_LEAK : APPLY;
    throw stoppedAt(
      'NEXT_COMMAND',
      '',
      `nothing is allowed, since there is no safe root to pin yet. Run \`${command}\``,
      command,
    );
  }
  if (creationsDue(fleet).length > 0) await converge(run, RULES.createApps);
  await writeEnclaveSettings(run);
  const asked = await requestAll(run, entries, pinned);
  const labels = asked.map(([{ name }, version]) => versionName(name, version)).join(', ');
  const current = (await readPolicy(run))?.roots?.current ?? newestServed(fleet);
  if (pinned.epoch > current) {
    const command = `${isInLeak ? AFTER_LEAK : 'dstack fleet rotate'} --activate`;
    const text = `Waiting for you: the activation of root epoch ${pinned.epoch} allows ${labels}, which pins that root. Run \`${command}\`.`;
    throw new PersonMustAct(finding('NEXT_COMMAND', '', text, command));
  }
  await converge(run, RULES.allow);
  return [`Allowed ${labels}.`, ...asked.flatMap(([entry, version]) => deploymentLines(run, entry, version))];
}

function entryNamed({ fleet }: Run, name: string): AppEntry {
  const entry = fleet.apps.find((one) => one.name === name);
  if (entry === undefined) throw new CommandError('USAGE', `${fleet.path} has no table [app.${name}]`);
  if (fleet.policy === null && fleet.config.authApi.type !== 'chain')
    throw refused(
      `this command needs a contract, or the database or file of \`dstack policy serve\`, named in \`policy\` of ${fleet.path}`,
    );
  return entry;
}

/** Records the requests for the versions that the applications' files are now. A refusal keeps those before it. */
async function requestAll(run: Run, entries: readonly AppEntry[], pinned: Pinned): Promise<[AppEntry, Version][]> {
  const { fleet } = run;
  const [apps, after] = [new Map(readApps(fleet)), lastChangeNumber(fleet)];
  const due = new Set(allowancesDue(run, pinned.epoch).map((edit) => versionName(edit.name, edit)));
  const view = await readPolicy(run, true);
  let past: Promise<PolicyPast | null> | undefined;
  const pastOf = (): Promise<PolicyPast | null> => (past ??= readPast(fleet.policy));
  const asked: [AppEntry, Version][] = [];
  try {
    for (const entry of entries) {
      const { name } = entry;
      const app = apps.get(name);
      if (app === undefined) throw refused(`the contract of ${name} is not final yet. Repeat this command when it is`);
      const present = await presentVersion(run, entry, app, pinned, apps);
      assertNotBeingRevoked(entry, app, present);
      // A repeated command must not propose again what the signers have just cancelled.
      const isDue = due.has(versionName(name, present));
      if (!isDue && (await wasRevoked(run, app, present, view, pastOf))) demandAskedAgain(run, entry, present);
      if (!isDue && entry.kind !== 'enclave') await demandBootUnderNewRoot(run, entry, app, present);
      const version: Version = isDue ? present : { ...present, request: { to: 'allow', after } };
      const changed = withVersion(app, version);
      apps.set(name, changed);
      for (const found of unknownVersions(run, name, changed, view)) if (found.code !== 'NOTE') warn(run, found);
      asked.push([entry, version]);
    }
  } finally {
    if (asked.length > 0) await saveApps(fleet, apps);
  }
  return asked;
}

function withVersion(app: App, version: Version): App {
  const { versions, revocation } = app;
  const at = versions.findIndex(({ composeHash }) => composeHash === version.composeHash);
  if (at >= 0) return { ...app, versions: versions.with(at, version) };
  const kept = [...(revocation?.kept ?? []), version.composeHash];
  return { ...app, versions: [...versions, version], revocation: revocation && { ...revocation, kept } };
}

function assertNotBeingRevoked({ name, file }: AppEntry, app: App, version: Version): void {
  const isSame = ({ composeHash }: Pick<Version, 'composeHash'>): boolean => composeHash === version.composeHash;
  const isAmongAll = app.versions.some(isSame) && app.revocation?.kept.includes(version.composeHash) === false;
  if (version.request?.to === 'revoke' || isAmongAll || app.otherRevocations.some(isSame))
    throw refused(
      `${versionName(name, version)} is being revoked. Let \`${APPLY}\` finish that first, or change ${file}`,
    );
}

/** A colleague may have revoked it, so the policy is asked. Only a policy file has no history. */
async function wasRevoked(
  { fleet }: Run,
  { id }: App,
  { composeHash, wasAllowed, isRevoked = false }: Version,
  view: PolicyView | null,
  pastOf: () => Promise<PolicyPast | null>,
): Promise<boolean> {
  const { listed, removed } = versionsOf(view, id);
  if (listed.includes(composeHash)) return false;
  if (isRevoked || removed.includes(composeHash)) return true;
  if (fleet.policy === null) return false;
  return wasAllowed || pastOfApp(await pastOf(), id).versions.has(composeHash);
}

function demandAskedAgain({ againVersions = [] }: Run, { name, file }: AppEntry, version: Version): void {
  const label = versionName(name, version);
  if (againVersions.includes(label)) return;
  throw stoppedAt(
    'VERSION_REVOKED',
    name,
    `${file} is ${label}, which was revoked. Change that file. If you want this version back, repeat this command with --again ${label}`,
  );
}

/** Says how a version that is allowed gets to run. */
export function deploymentLines({ fleet }: Run, { name, kind, file }: AppEntry, version: Version): string[] {
  const [label, folder] = [versionName(name, version), versionFolder(fleet, name, version)];
  if (kind === 'enclave') return [`Run ${label} from ${file}.`];
  if (fleet.gcp === null)
    return [`Deploy ${label} from ${folder}, with the KMS addresses ${kmsUrlsOf(fleet).join(', ')}.`];
  return [
    `Deploy ${label} with this command. If a machine ${name} exists, copy its data out, and add --delete, which replaces its disk and address:`,
    `  DSTACK_CLOUD_CONFIG=${shellWord(cloudConfigFile(folder))} dstack-cloud -C ${shellWord(folder)} deploy`,
  ];
}

/** The same for the newest version of each application, if that is allowed and pins the root of this epoch. */
export function deploymentsUnder(run: Run, epoch: number): string[] {
  const apps = readApps(run.fleet);
  return run.fleet.apps.flatMap((entry) => {
    const version = apps.get(entry.name)?.versions.at(-1);
    return version?.wasAllowed && version.rootEpoch === epoch ? deploymentLines(run, entry, version) : [];
  });
}
