// `dstack fleet allow`. It is the only command that asks for a version.
import { CommandError } from '../../../lib/errors/command-error.js';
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
import { refused, type Run } from '../run.js';
import { demandBootUnderNewRoot } from './next-versions.js';
import { allowancesDue, creationsDue, lastChangeNumber } from './requests.js';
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
  const labels = asked.map(([{ name }, { number }]) => `${name}@${number}`).join(', ');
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
  const due = new Set(allowancesDue(run, pinned.epoch).map(({ name, number }) => `${name}@${number}`));
  const asked: [AppEntry, Version][] = [];
  try {
    for (const entry of entries) {
      const { name } = entry;
      const app = apps.get(name);
      if (app === undefined) throw refused(`the contract of ${name} is not final yet. Repeat this command when it is`);
      const present = await presentVersion(run, entry, app, pinned, apps);
      assertNotBeingRevoked(entry, app, present);
      // A repeated command must not propose again what the signers have just cancelled.
      const isDue = due.has(`${name}@${present.number}`);
      if (!isDue && entry.kind !== 'enclave') await demandBootUnderNewRoot(run, entry, app, present);
      const version: Version = isDue ? present : { ...present, request: { to: 'allow', after } };
      const versions = [...app.versions.filter(({ number }) => number !== version.number), version];
      apps.set(name, { ...app, versions: versions.toSorted((a, b) => a.number - b.number) });
      asked.push([entry, version]);
    }
  } finally {
    if (asked.length > 0) await saveApps(fleet, apps);
  }
  return asked;
}

function assertNotBeingRevoked({ name, file }: AppEntry, app: App, version: Version): void {
  if (version.request?.to === 'revoke' || version.number <= (app.revocation?.upTo ?? 0))
    throw refused(`${name}@${version.number} is being revoked. Let \`${APPLY}\` finish that first, or change ${file}`);
}

/** Says how a version that is allowed gets to run. */
export function deploymentLines(
  { fleet }: Run,
  { name, kind, file }: AppEntry,
  { number }: Pick<Version, 'number'>,
): string[] {
  const [label, folder] = [`${name}@${number}`, versionFolder(fleet, name, number)];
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
