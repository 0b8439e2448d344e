// `dstack fleet allow`. It is the only command that asks for a version, and no other finishes a request that it has left.
import { CommandError } from '../../../lib/errors/command-error.ts';
import { pastOfApp, type PolicyPast, readPast } from '../../policy/past.ts';
import type { AppEntry } from '../../shared/fleet-file/entries.ts';
import { kmsUrlsOf } from '../../shared/fleet-file/cloud-file.ts';
import { newestServed } from '../../shared/fleet-folder/roots.ts';
import { shellWord } from '../../shell-word.ts';
import { APPLY, finding, PersonMustAct, stoppedAt } from '../finding.ts';
import { type App, readApps, saveApps, type Version, versionFolder } from '../folder/apps.ts';
import { cloudConfigFile } from '../folder/cloud-project.ts';
import { AFTER_LEAK, isReplacingRoot } from '../leak/open-leak.ts';
import { recordsOf } from '../../shared/fleet-folder/records.ts';
import { converge } from '../planner/converge.ts';
import { RULES } from '../planner/rules.ts';
import { isOnChain } from '../policy/by-hand.ts';
import { readPolicy } from '../policy/change-policy.ts';
import { type PolicyView, versionsOf } from '../policy/policy.ts';
import { unknownVersions } from '../policy/unknown-entries.ts';
import { refused, type Run, warn } from '../run.ts';
import { hashesStarting } from './known-hashes.ts';
import { demandBootUnderNewRoot } from './next-versions.ts';
import { abandonedRequests, creationsDue, lastChangeNumber, proposedIn, requestedVersions } from './requests.ts';
import { readVersionName, versionName } from './version-name.ts';
import { type Pinned, presentVersion, rootToPin, writeEnclaveSettings } from './versions.ts';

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
  const askedVersions = new Set(asked.map(([{ name }, version]) => versionName(name, version)));
  const labels = [...askedVersions].join(', ');
  const current = (await readPolicy(run))?.roots?.current ?? newestServed(fleet);
  if (pinned.epoch > current) {
    const command = `${isInLeak ? AFTER_LEAK : 'dstack fleet rotate'} --activate`;
    const text = isOnChain(fleet)
      ? `Waiting for you: the activation of root epoch ${pinned.epoch} allows ${labels}, which pins that root. Run \`${command}\`.`
      : `Waiting for you: ${labels} pins root epoch ${pinned.epoch}, which is not active yet. Run \`${command}\`, and repeat this command.`;
    throw new PersonMustAct(finding('NEXT_COMMAND', '', text, command));
  }
  await converge({ ...run, askedVersions }, RULES.allow);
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
  const requested = requestedVersions(run, pinned.epoch);
  const due = new Set(requested.map((edit) => versionName(edit.name, edit)));
  const proposed = new Set(requested.filter(proposedIn(fleet)).map((edit) => versionName(edit.name, edit)));
  const abandoned = due.difference(proposed);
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
      const label = versionName(name, present);
      if (!isAskedAgain(run, entry, app, present, view) && !proposed.has(label))
        if (await wasRevoked(run, app, present, view, pastOf))
          throw stoppedAt(
            'VERSION_REVOKED',
            name,
            `${entry.file} is ${label}, which was revoked. Change that file. If you want this version back, repeat this command with --again ${label}`,
          );
      // A repeated command must not propose again what the signers have just cancelled.
      const isDue = due.has(label);
      if (!isDue && entry.kind !== 'enclave') await demandBootUnderNewRoot(run, entry, app, present);
      const version: Version = isDue ? present : { ...present, request: { to: 'allow', after } };
      const changed = withVersion(withoutRequests(name, app, abandoned, view), version);
      apps.set(name, changed);
      for (const found of unknownVersions(run, name, changed, view)) if (found.code !== 'NOTE') warn(run, found);
      asked.push([entry, version]);
    }
  } finally {
    if (asked.length > 0) await saveApps(fleet, apps);
  }
  return asked;
}

/** A request ends with the next one for its application, since the files are no longer that version. */
function withoutRequests(name: string, app: App, ended: ReadonlySet<string>, view: PolicyView | null): App {
  const { listed } = versionsOf(view, app.id);
  const versions = app.versions.map((one) => {
    if (!ended.has(versionName(name, one))) return one;
    // A command can end between its edit and the record of that edit.
    return { ...one, request: null, ...(listed.includes(one.composeHash) && { wasAllowed: true, isRevoked: false }) };
  });
  return { ...app, versions };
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

/** @throws CommandError REFUSED if --again names another version of this application, or could mean one */
function isAskedAgain(
  run: Run,
  { name, file }: AppEntry,
  app: App,
  version: Version,
  view: PolicyView | null,
): boolean {
  const { composeHash } = version;
  const given = (run.againVersions ?? []).map(readVersionName).filter((one) => one.name === name);
  for (const { start } of given) {
    if (start === null || !composeHash.startsWith(start))
      throw refused(`${file} is ${versionName(name, version)}, and --again names another version. Correct one of them`);
    if (hashesStarting(start, app, view).some((hash) => hash !== composeHash))
      throw refused(`${name}@${start} means several versions. Give --again ${name}@${composeHash}`);
  }
  return given.length > 0;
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

/** The same for the newest version of each application, if that pins the root of this epoch, or else how to allow it. */
export function deploymentsUnder(run: Run, epoch: number): string[] {
  const apps = readApps(run.fleet);
  const deployments = run.fleet.apps.flatMap((entry) => {
    const version = apps.get(entry.name)?.versions.at(-1);
    return version?.wasAllowed && version.rootEpoch === epoch ? deploymentLines(run, entry, version) : [];
  });
  return [...deployments, ...abandonedRequests(run, epoch).map(({ text }) => `Note: ${text}.`)];
}
