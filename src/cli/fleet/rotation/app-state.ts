// The steps that two commands share: the planned rotation of one application, and the rotation after its leak.
import { Admin } from '../../../../gen/dstack/kms/v1/admin_pb.js';
import { KMS } from '../../../../gen/dstack/kms/v1/kms_pb.js';
import { openPinnedKms } from '../../../client/pinned-kms.js';
import { leakedEpochIn } from '../../../kms/epochs/app-leak.js';
import { allowsImage } from '../../../kms/policy/file/file-denial-reasons.js';
import { appEpochFindings, bootFlowOf, type Caller, historyOf, mayStrand } from '../../../kms/rotation/key-history.js';
import { noteAppEpochs } from '../state/app-epochs.js';
import { gatherApplications } from '../state/applications.js';
import { demandWorkingFleet } from '../state/demand.js';
import { finding, Stopped } from '../finding.js';
import { trustedRoots } from '../../shared/fleet-folder/roots.js';
import type { AppState } from '../leak/leak-number.js';
import { SLOW_CALL_MS } from '../state/main-port.js';
import type { Picture } from '../state/picture.js';
import { demandReadablePart, policyOf } from '../policy/store-contents.js';
import type { Administered } from '../state/replicas.js';
import { converge } from '../planner/converge.js';
import { ROOT_RULES } from '../planner/root-rules.js';
import { wholeFleetIn } from '../state/demand.js';
import { refused, type Run } from '../run.js';

/** An application, and how it stood when the command began. */
export interface App {
  readonly run: Run;
  readonly appId: string;
  readonly replicas: readonly Administered[];
  readonly before: readonly AppState[];
  /** The highest app epoch that a replica had. */
  readonly current: number;
}

/**
 * Checks that the policy has this application. It passes if the commands cannot read the policy.
 * @throws CommandError REFUSED
 */
export async function demandAppInPolicy({ fleet }: Run, appId: string): Promise<void> {
  const heading = 'the applications in the policy cannot be read. Correct the policy, and repeat this command:';
  await demandReadablePart(fleet, 'apps', heading);
  const policy = await policyOf(fleet);
  if (policy !== null && policy.apps?.has(appId) !== true) throw refused(`the policy has no application ${appId}`);
}

/**
 * Checks that the fleet is fit for a rotation, and asks each replica for the application's app epoch and leak record.
 */
export async function lookAtApp(run: Run, appId: string): Promise<App> {
  const replicas = wholeFleetIn(await converge(run, ROOT_RULES.beforeRotation));
  const before = await appStatesOf({ run, appId, replicas });
  return { run, appId, replicas, before, current: Math.max(...before.map(({ epoch }) => epoch)) };
}

export function appStatesOf({ run, appId, replicas }: Pick<App, 'run' | 'appId' | 'replicas'>): Promise<AppState[]> {
  return Promise.all(replicas.map((one) => appStateOn(run, one, appId)));
}

/** Asks a replica for the application's app epoch and leak record, and verifies its answer by the trusted roots. */
export async function appStateOn(
  { fleet }: Run,
  { name, url, rootEpoch }: Administered,
  appId: string,
): Promise<AppState> {
  const roots = trustedRoots(fleet);
  const signers = roots.map(({ k256_pubkey }) => Buffer.from(k256_pubkey, 'hex'));
  const kms = await openPinnedKms(url, Buffer.from(roots[rootEpoch]?.ca_pubkey ?? '', 'hex'), false, signers);
  const key = await kms.call(KMS.method.getSealedEnvPubKey, { appId: Buffer.from(appId, 'hex') });
  return {
    name,
    epoch: key.appEpoch,
    lastLeaked: leakedEpochIn(key.leakNotice),
    isExposed: key.leaked,
  };
}

/** True if the operator has given --to, and its number is at least 1 and not below the present app epoch. */
export const isPossibleAppEpoch = ({ current }: App, to: number | undefined): to is number =>
  to !== undefined && to >= Math.max(current, 1);

/** A refusal that names the command to run in place of this one. */
export function refusalWithNextCommand(
  code: Stopped['code'],
  appId: string,
  options: string,
  ...text: string[]
): Stopped {
  return new Stopped(code, [finding('NEXT_COMMAND', appId, text, `dstack fleet rotate ${options}`)]);
}

/**
 * Checks the fleet after an application was moved to app epoch `to`, and returns its picture.
 * @throws Stopped if a replica says that the thief may have the new keys, or if the fleet has a fault
 */
export async function confirmAppEpoch(app: App, to: number): Promise<Picture> {
  const { run, appId, replicas } = app;
  if ((await appStatesOf(app)).some(({ isExposed }) => isExposed))
    throw refusalWithNextCommand(
      'REFUSED',
      appId,
      `--leaked --app ${appId} --to ${to + 1}`,
      `app epoch ${to} was served before the leak, so the thief may have it: repeat this command with --leaked --to ${to + 1}`,
      'If it is the root that has leaked, no app epoch helps: run `dstack fleet rotate --leaked` without --app instead.',
    );
  // With this call, each replica compares the application's epoch with that of its peers. A difference then appears
  // among the replica's findings, which the next line checks.
  const request = { appId: Buffer.from(appId, 'hex') };
  await Promise.all(replicas.map(({ port }) => port.call(Admin.method.checkAppEpoch, request, SLOW_CALL_MS)));
  const picture = await demandWorkingFleet(run);
  // With a policy file, the check above has recorded the app epochs. Without one, that is done here.
  if (run.fleet.policy === null) await noteAppEpochs(run.fleet, [[appId, { appEpoch: to }]]);
  return picture;
}

/**
 * Returns a sentence for each reason why a guest of this application may not boot under a new app epoch. The audit logs
 * show which boot flow each guest has used, and only the new boot flow is known to survive new keys.
 */
export async function strandingRisksOf({ run, appId, replicas }: App): Promise<readonly string[]> {
  const policy = await policyOf(run.fleet);
  const { history, unlisted: stillReadingLog } = await gatherApplications(run.fleet, replicas, policy?.apps ?? null);
  if (stillReadingLog.length > 0)
    return [
      `it is not known yet which boot flows ${appId} has used to get keys from ${stillReadingLog.join(', ')}. A replica reads a long audit log once after an upgrade, so try again later`,
    ];
  const callers = history.callers.filter((caller) => caller.appId === appId);
  const problemsOf = (someCallers: readonly Caller[]) =>
    appEpochFindings(historyOf(history.extent, someCallers), appId).problems;
  const general = policy?.general;
  const entry = policy?.apps?.get(appId);
  const hasUsedNewBootFlow = callers.some((caller) => bootFlowOf(caller) === 'new');
  if (!general || typeof entry !== 'object' || !hasUsedNewBootFlow) return problemsOf(callers);
  // The application has moved to the new boot flow, but no record says whether its older guests are gone. Those whose
  // OS image the policy refuses are left out, since they cannot boot anyway.
  const remaining = callers.filter((caller) => !mayStrand(caller) || allowsImage(caller, general, entry));
  return problemsOf(remaining).map(
    (problem) =>
      `${problem}. If those guests are gone, remove their image from the policy, unless other guests or a KMS still boot it`,
  );
}
