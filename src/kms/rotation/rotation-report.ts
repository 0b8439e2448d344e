import type { AdmissionRules } from '../admission/admit.ts';
import type { CurrentRoot } from '../authorization/app-authorizer.ts';
import type { Keyring } from '../keys/keyring.ts';
import {
  applicationReport,
  type Applications,
  type ApplicationSources,
  gatherApplications,
} from './application-report.ts';
import type { EpochGuard } from '../epochs/epoch-guard.ts';
import { type AppFollower, APPS_AT_ONCE } from './app-follower.ts';
import {
  asNote,
  awaitedEpoch,
  type EpochFinding,
  type EpochReport,
  epochRows,
  type Registries,
  registryProblem,
  returnToLeak,
  unconfirmedProblem,
  withFindings,
} from '../epochs/epoch-report.ts';
import { type Findings, NAMED_APPS } from './key-history.ts';
import type { EpochLogs, NextActivation } from './next-activation.ts';
import type { EpochComparison } from '../replicas/epoch-comparison.ts';
import type { ServedEpochs } from '../epochs/served-epochs.ts';
import { describeRollback } from '../epochs/rollback-advice.ts';
import { messageChain } from '../../lib/errors/base.ts';
import { diagnosed } from '../../lib/errors/diagnostic.ts';

export interface ReportSources {
  readonly served: ServedEpochs;
  readonly guard: EpochGuard;
  readonly apps: AppFollower;
  readonly next: NextActivation;
  readonly peers: Pick<EpochComparison, 'look' | 'problemsOf' | 'findings' | 'uncompared'>;
  readonly rules: AdmissionRules;
  readonly logs: EpochLogs;
}

const NO_EPOCHS =
  'The policy names no root epoch. A policy service or contract from before upstream dstack 0.6.4 cannot, and then no key can be rotated.';
const UNBLOCKED = 'so a version with the leaked keys might not be blocked: allow no version from before the leak';
const PEER_LOST_RECORDS = diagnosed(
  'a peer has lost audit records, so a version with the leaked keys might not be blocked',
  'PEER_LOST_AUDIT_RECORDS',
);
const UNSEEN = `If a later epoch has leaked, its leak record is not in force here. This check sees no lost disk and no unlisted replica, ${UNBLOCKED}.`;
const FORGETFUL =
  'This KMS has no disk to write to, so a restart makes it forget which epochs it has served: name one in core.audit.directory.';

/**
 * The answer of `dstack kms epochs`, from what each part has last found.
 * @param problems those of asking the policy
 */
export async function reportOf(
  keyring: Keyring,
  registries: Registries,
  problems: readonly string[],
  sources: ReportSources,
): Promise<EpochReport> {
  const { served, next, peers, rules } = sources;
  const { confirmed: registry, head } = registries;
  const mismatch =
    registry === null
      ? null
      : (registryProblem(keyring, registry, served) ??
        unconfirmedProblem(keyring, head) ??
        served.rootConflict(keyring, keyring.epochs.length - 1));
  const isRotated = keyring.epochs.length > 1 || served.appEpochs.size > 0;
  const epochs = epochRows(keyring, registries, served);
  const awaited = awaitedEpoch(epochs, keyring.currentEpoch);
  const apps =
    registry?.rootEpoch === keyring.currentEpoch
      ? await applicationReport(keyring, registry, awaited, applicationSources(sources))
      : null;
  const doubts = apps?.doubts ?? [];
  const rollbacks = [
    ...returnToLeak(keyring, registry?.rootEpoch ?? keyring.currentEpoch, served),
    ...appRollbacks(sources.apps),
  ];
  const unasked = rules.authorizer.epochSource.kind === 'asked' ? served.appEpochs.size - APPS_AT_ONCE : 0;
  const notAsked = `The app epochs of ${unasked} applications are held against the policy only when those call.`;
  const unchecked = [...(unasked > 0 ? [notAsked] : []), ...sources.apps.pollProblems()];
  const own = [...(mismatch === null ? [] : [mismatch]), ...problems, ...unrecorded(served), ...next.problems];
  const notes = [
    ...(await next.notes(keyring)),
    ...(registry === undefined && rules.authorizer.epochSource.kind !== 'listed' ? [NO_EPOCHS] : []),
    ...(isRotated && served.store.path === null ? [FORGETFUL] : []),
  ];
  const ofApps = {
    applicationProblems: [...doubts, ...(apps?.problems ?? [])],
    notes: apps?.notes ?? [],
  };
  return withFindings({ ...ofApps, epochs, doubts, problems: [], findings: [] }, [
    ...rollbacks.map((text): EpochFinding => ({ code: 'ROLLBACK', text })),
    ...own.map((text): EpochFinding => ({ code: 'EPOCHS', text })),
    ...peers.findings,
    ...unchecked.map((text): EpochFinding => ({ code: 'NOT_CHECKED', text })),
    ...peers.uncompared,
    ...notes.map(asNote),
  ]);
}

/** The answer of Admin.ListApplications. */
export function applicationsOf(
  keyring: Keyring,
  confirmed: CurrentRoot | undefined,
  more: readonly string[],
  sources: ReportSources,
): Promise<Applications> {
  const next = awaitedEpoch(epochRows(keyring, { confirmed, head: undefined }, sources.served), keyring.currentEpoch);
  return gatherApplications(confirmed, next, applicationSources(sources), more);
}

function applicationSources({ rules, served, logs }: ReportSources): ApplicationSources {
  return { policy: rules.authorizer, oldestServed: served.oldestRootEpoch, history: () => logs.history() };
}

/** The answer of `dstack kms epochs --app-id`: the application's epoch, and what its leak record misses. Never rejects. */
export async function appEpochReport(
  keyring: Keyring,
  appId: string,
  { served, guard, apps, peers, rules, logs }: ReportSources,
  alarms?: { look(): Promise<void>; list(): Promise<readonly unknown[]> },
): Promise<Findings> {
  const { epochSource: source } = rules.authorizer;
  // A policy service may tell of a leak only when it is asked. `published` then records what it told.
  if (source.kind !== 'monotonic') await apps.refresh(appId).then(() => peers.look(appId));
  const epoch = await guard.published(keyring, rules.authorizer, appId, 'admin').catch(messageChain);
  const rollbacks = apps.rollbacks().filter((one) => one.appId === appId);
  const leaked = served.leaks.get(appId)?.appEpoch;
  const raised = leaked === undefined ? [] : await alarms?.look().then(() => alarms.list());
  const lacksRecords = leaked !== undefined && (await logs.history()).extent !== 'whole';
  const mark =
    leaked === undefined ? 'of no leak by its own policy' : `that its keys have leaked up to app epoch ${leaked}`;
  const isNamed = typeof epoch === 'number';
  const state = isNamed ? [`This KMS has the application at app epoch ${epoch}, and knows ${mark}.`] : [];
  return {
    problems: [
      ...(isNamed ? [] : [`the policy did not say which app epoch is current: ${epoch}`]),
      ...rollbacks.map(describeRollback),
      ...unrecorded(served),
      ...(await pastTheMark(appId, served, logs)),
      ...(lacksRecords ? [`this KMS has no whole audit log, ${UNBLOCKED}`] : []),
      ...(raised?.length ? [PEER_LOST_RECORDS] : []),
      ...peers.problemsOf(appId),
    ],
    notes: [...state, ...(leaked === undefined ? [] : [UNSEEN]), ...peers.uncompared.map(({ text }) => text)],
  };
}

/** A version can get the new keys here before a peer tells that it had the leaked ones. */
async function pastTheMark(appId: string, served: ServedEpochs, logs: EpochLogs): Promise<string[]> {
  const { appEpoch, leak } = served.recordOf(appId);
  if (leak === undefined) return [];
  return (await logs.versionsBeforeMark(appId, Infinity))
    .filter(({ name, lastEpoch }) => lastEpoch > leak.appEpoch && leak.versions.includes(name))
    .map(
      ({ name, lastEpoch }) =>
        `version ${name}… is blocked by the leak, and has got keys of app epoch ${lastEpoch} here: take the steps after a leak again, with app epoch ${Math.max(appEpoch, lastEpoch) + 1}`,
    );
}

function unrecorded({ problem }: ServedEpochs): string[] {
  return problem === null ? [] : [`a new epoch cannot be recorded: ${problem}`];
}

/** The applications whose epoch went back, a sentence each. */
export function appRollbacks(apps: AppFollower): readonly string[] {
  const all = apps.rollbacks();
  const more = all.length > NAMED_APPS ? [`the epochs of ${all.length - NAMED_APPS} more applications went back`] : [];
  return [...all.slice(0, NAMED_APPS).map(describeRollback), ...more, ...apps.stayProblems()];
}
