// The applications and their versions by name, for `dstack fleet status`.
import { APPLY, type Finding, finding, POLICY } from '../finding.ts';
import { namesAppsOnChain } from '../policy/by-hand.ts';
import { readApps } from '../folder/apps.ts';
import { type PolicyView, versionsOf } from '../policy/policy.ts';
import type { Run } from '../run.ts';
import type { Picture } from '../state/picture.ts';
import { abandonedRequests, allowancesDue, creationsDue, revocationsDue } from './requests.ts';
import { versionName } from './version-name.ts';
import { inWords } from '../policy/change.ts';

export interface VersionRow {
  readonly name: string;
  readonly state: 'allowed' | 'queued' | 'not allowed' | 'unknown';
  /** null for a version that the policy has got from elsewhere. */
  readonly rootEpoch: number | null;
  readonly composeHash: string;
  readonly appId: string;
}

/** Leaves out the versions that are not allowed, unless they are queued or the newest. */
export function versionRows({ fleet }: Run, view: PolicyView | null): VersionRow[] {
  return [...readApps(fleet)].flatMap(([name, { id: appId, versions }]) => {
    const { listed, queued } = versionsOf(view, appId);
    const pins = new Map(versions.map(({ composeHash, rootEpoch }) => [composeHash, rootEpoch]));
    const rowOf = (composeHash: string): VersionRow => {
      const otherwise = queued.includes(composeHash) ? 'queued' : view?.isComplete ? 'not allowed' : 'unknown';
      const state = listed.includes(composeHash) ? 'allowed' : otherwise;
      return { name, state, rootEpoch: pins.get(composeHash) ?? null, composeHash, appId };
    };
    return [...new Set([...pins.keys(), ...listed, ...queued])]
      .map(rowOf)
      .filter(({ state }, index) => state !== 'not allowed' || index === versions.length - 1);
  });
}

/** Reports the requests that the policy has not had, and the allowed versions that pin a leaked root. */
export function* appFindings(run: Run, view: PolicyView | null, firstSafeEpoch: number): Iterable<Finding> {
  const current = view?.roots?.current ?? 0;
  const asked = {
    REVOKE_VERSIONS: revocationsDue(run),
    ALLOW_VERSIONS: [...creationsDue(run.fleet), ...allowancesDue(run, current)],
  };
  for (const code of ['REVOKE_VERSIONS', 'ALLOW_VERSIONS'] as const)
    if (asked[code].length > 0)
      yield finding(code, '', `the request to ${inWords(asked[code])} is not finished. Run \`${APPLY}\``, APPLY);
  yield* abandonedRequests(run, current);
  const isOnChain = namesAppsOnChain(run.fleet);
  if (isOnChain)
    yield finding('NOTE', '', `The contracts of applications that ${run.fleet.path} does not name were not read.`);
  for (const { name, state, rootEpoch, composeHash } of current < firstSafeEpoch ? [] : versionRows(run, view)) {
    if (isOnChain && rootEpoch === null && firstSafeEpoch > 0)
      yield finding(
        'POLICY_NOT_CHECKED',
        POLICY,
        `${name} allows the version ${composeHash}, which this folder has not made, and which may pin a leaked root. Revoke it, or check its pin and add --without ${POLICY}.`,
      );
    const version = versionName(name, { composeHash });
    const command = `dstack fleet revoke ${version}`;
    if (state === 'allowed' && rootEpoch !== null && rootEpoch < firstSafeEpoch)
      yield finding(
        'LEAKED_VERSION_ALLOWED',
        name,
        `${version} had the keys of a leaked root, and is allowed. Run \`${command}\``,
        command,
      );
  }
}

/** Reports each application whose allowed version for the new root has never run, after a leak or where nothing can stay. */
export function* undeployedFindings(run: Run, view: PolicyView | null, picture: Picture): Iterable<Finding> {
  const { firstSafeEpoch, details } = picture;
  const due = Math.max(firstSafeEpoch, view?.canStay === false ? (view.roots?.current ?? 0) : 0);
  const callers = Map.groupBy(details?.applications?.history.callers ?? [], ({ appId }) => appId);
  const rows = versionRows(run, view).filter(({ state, rootEpoch }) => state === 'allowed' && (rootEpoch ?? -1) >= due);
  for (const { name, composeHash, appId } of new Map(rows.map((row) => [row.name, row])).values()) {
    const newest = callers.get(appId)?.reduce((highest, { rootEpoch }) => Math.max(highest, rootEpoch), 0) ?? due;
    const remedy = `Deploy ${versionName(name, { composeHash })}, as \`dstack fleet allow ${name}\` says. If it is to run no more, stop it, and run \`dstack fleet revoke ${name}\``;
    if (newest < firstSafeEpoch)
      yield finding(
        'APPLICATIONS_ON_LEAKED_ROOT',
        name,
        `${name} has got only keys of a leaked root, and a running instance still has them. ${remedy}`,
      );
    else if (newest < due)
      yield finding(
        'APPLICATIONS_STRANDED',
        name,
        `${name} has got no keys of the current root, and a workload that pins an earlier one does not boot. ${remedy}`,
      );
  }
}
