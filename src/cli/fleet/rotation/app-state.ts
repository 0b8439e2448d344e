// The steps that two commands share: the planned rotation of one application, and the rotation after its leak.
import { Admin } from '../../../../gen/dstack/kms/v1/admin_pb.ts';
import { KMS } from '../../../../gen/dstack/kms/v1/kms_pb.ts';
import { openPinnedKms } from '../../../client/pinned-kms.ts';
import { leakedEpochIn } from '../../../kms/epochs/app-leak.ts';
import { noteAppEpochs } from '../state/app-epochs.ts';
import { demandWorkingFleet } from '../state/demand.ts';
import { finding, Stopped } from '../finding.ts';
import { trustedRoots } from '../../shared/fleet-folder/roots.ts';
import type { AppState } from '../leak/leak-number.ts';
import { SLOW_CALL_MS } from '../state/main-port.ts';
import type { Picture } from '../state/picture.ts';
import { demandReadablePart, policyOf } from '../policy/store-contents.ts';
import type { Administered } from '../state/replicas.ts';
import { converge } from '../planner/converge.ts';
import { ROOT_RULES } from '../planner/root-rules.ts';
import { wholeFleetIn } from '../state/demand.ts';
import { refused, type Run } from '../run.ts';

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
