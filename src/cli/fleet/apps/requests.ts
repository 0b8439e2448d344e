// Turns the requests in apps.json into edits of the policy, and records those that the policy has.
import type { FleetFile } from '../../shared/fleet-file/fleet-file.ts';
import { type Root, trustedRoots } from '../../shared/fleet-folder/roots.ts';
import { type Finding, finding } from '../finding.ts';
import { type App, newApp, readApps, saveApps, type Version } from '../folder/apps.ts';
import { readChanges } from '../folder/changes.ts';
import { isOnChain } from '../policy/by-hand.ts';
import { type Edit, type EditOf, hasDecision } from '../policy/change.ts';
import { refused, type Run } from '../run.ts';
import { versionName } from './version-name.ts';

type Allowance = EditOf<'allow-version'>;

export const lastChangeNumber = (fleet: FleetFile): number => readChanges(fleet).at(-1)?.number ?? 0;

export const hasHadVersion = (fleet: FleetFile): boolean =>
  [...readApps(fleet).values()].some(({ versions }) => versions.some(({ wasAllowed }) => wasAllowed));

/** Records the ids that fleet.toml states. @throws CommandError REFUSED for one that would change an application's keys */
export async function recordStatedIds(fleet: FleetFile): Promise<void> {
  const known = readApps(fleet);
  const added = fleet.apps.flatMap(({ name, id }): [string, App][] => {
    const before = known.get(name)?.id ?? id;
    if (id !== null && before !== id)
      throw refused(
        `${name} has the id ${before}, and another id has other keys. Correct its id in ${fleet.path}, or give it another name`,
      );
    return id === null || known.has(name) ? [] : [[name, newApp(id)]];
  });
  if (added.length > 0) await saveApps(fleet, added);
}

export function creationsDue(fleet: FleetFile): Edit[] {
  const known = readApps(fleet);
  return fleet.apps
    .filter(({ name, id }) => id === null && !known.has(name))
    .map(({ name }) => ({ kind: 'create-app', name }));
}

/** Leaves out the requests that the signers have cancelled, unless --again names that change. */
function uncancelled<One extends Edit & { readonly after: number }>(
  { fleet, again = [] }: Run,
  edits: readonly One[],
): One[] {
  const changes = readChanges(fleet).filter(({ form }) => form !== 'cancellation');
  return edits.filter((edit) => {
    const last = changes.findLast((change) => hasDecision(change.edits, edit));
    return last?.fate !== 'cancelled' || last.number <= edit.after || again.includes(last.number);
  });
}

const pins = (roots: readonly Root[], { rootEpoch, root }: Version): boolean => roots[rootEpoch]?.k256_pubkey === root;

/** The requested versions that pin the root of this epoch. No other one is ever proposed, since its root may have leaked. */
export function requestedVersions(run: Run, epoch: number): Allowance[] {
  const roots = trustedRoots(run.fleet);
  const edits = [...readApps(run.fleet)].flatMap(([name, { id: appId, versions }]) =>
    versions.flatMap((version): Allowance[] => {
      const { request, composeHash, rootEpoch, osImages, platforms, gcpProjects } = version;
      const facts = { composeHash, rootEpoch, osImages, platforms, gcpProjects };
      const isDue = request?.to === 'allow' && version.rootEpoch === epoch && pins(roots, version);
      return isDue ? [{ kind: 'allow-version', name, appId, after: request.after, ...facts }] : [];
    }),
  );
  return uncancelled(run, edits);
}

export const isAskedNow = ({ askedVersions }: Run, edit: Allowance): boolean =>
  askedVersions?.has(versionName(edit.name, edit)) === true;

/** Returns a test for the requests that have a change on the chain, which waits or has run. */
export function proposedIn(fleet: FleetFile): (edit: Allowance) => boolean {
  const changes = isOnChain(fleet) ? readChanges(fleet) : [];
  return (edit) => {
    const last = changes.findLast((change) => hasDecision(change.edits, edit));
    if (last === undefined || last.fate === 'cancelled' || last.fate === 'withdrawn') return false;
    return last.fate !== 'done' || last.number > edit.after;
  };
}

/** A stored request alone allows nothing, since somebody may have revoked its version meanwhile. */
export function allowancesDue(run: Run, epoch: number): Allowance[] {
  const isProposed = proposedIn(run.fleet);
  return requestedVersions(run, epoch).filter((edit) => isAskedNow(run, edit) || isProposed(edit));
}

/**
 * On a chain, a later change would leave the applications without keys for a delay. `planVersion` refuses each of these
 * versions that the contract has ever had. A store has no delay, so there `allow` follows the activation.
 */
export const allowancesWithActivation = (run: Run, epoch: number): Allowance[] =>
  isOnChain(run.fleet) ? requestedVersions(run, epoch) : [];

/** A finding for each request that only `allow` can finish. */
export function abandonedRequests(run: Run, epoch: number): Finding[] {
  const isProposed = proposedIn(run.fleet);
  return requestedVersions(run, epoch)
    .filter((edit) => !isProposed(edit))
    .map((edit) => {
      const [version, command] = [versionName(edit.name, edit), `dstack fleet allow ${edit.name}`];
      const text = `the request to allow ${version} is not finished. Run \`${command}\`, or drop it with \`dstack fleet revoke ${version}\``;
      return finding('ALLOW_VERSIONS', edit.name, text, command);
    });
}

export function areStillAsked(fleet: FleetFile, edits: readonly Allowance[]): boolean {
  if (edits.length === 0) return true;
  const [apps, roots] = [readApps(fleet), trustedRoots(fleet)];
  return edits.every(({ name, composeHash }) => {
    const version = apps.get(name)?.versions.find((one) => one.composeHash === composeHash);
    return version?.request?.to === 'allow' && pins(roots, version);
  });
}

function removalOfOthers(
  name: string,
  { id, versions }: App,
  after: number,
  isKept: (version: Version) => boolean,
): EditOf<'remove-other-versions'> {
  const hashesOf = (some: readonly Version[]): string[] => some.map(({ composeHash }) => composeHash);
  return {
    kind: 'remove-other-versions',
    name,
    appId: id,
    after,
    kept: hashesOf(versions.filter(isKept)),
    known: hashesOf(versions),
  };
}

export function revocationsDue(run: Run): Edit[] {
  const edits = [...readApps(run.fleet)].flatMap(
    ([name, app]): EditOf<'remove-version' | 'remove-other-versions'>[] => {
      const { id: appId, versions, revocation, otherRevocations } = app;
      // A version that was asked for after the revocation stays.
      const ofAll =
        revocation === null
          ? []
          : [removalOfOthers(name, app, revocation.after, ({ composeHash }) => revocation.kept.includes(composeHash))];
      const ofOwn = versions.flatMap(({ request, composeHash }) =>
        request?.to === 'revoke' ? [{ composeHash, after: request.after }] : [],
      );
      const ofOne = [...ofOwn, ...otherRevocations].map(
        (one) => ({ kind: 'remove-version', name, appId, ...one }) as const,
      );
      return [...ofAll, ...ofOne];
    },
  );
  return uncancelled(run, edits);
}

/** Revokes, in every application that the folder has named, each version that does not pin a root from this epoch on. */
export function removalsBeforeRoot(fleet: FleetFile, epoch: number): Edit[] {
  const roots = trustedRoots(fleet);
  const isSafe = (version: Version): boolean => version.rootEpoch >= epoch && pins(roots, version);
  return [...readApps(fleet)].map(([name, app]) => removalOfOthers(name, app, 0, isSafe));
}

/** @param created the ids of new applications, by name */
export async function recordAppEdits(
  fleet: FleetFile,
  done: readonly Edit[],
  created: ReadonlyMap<string, string>,
): Promise<void> {
  const changed = new Map<string, App>([...created].map(([name, id]) => [name, newApp(id)]));
  const known = done.some((edit) => 'after' in edit) ? readApps(fleet) : changed;
  for (const edit of done) {
    const app = 'after' in edit ? (changed.get(edit.name) ?? known.get(edit.name)) : undefined;
    if (app === undefined || !('after' in edit)) continue;
    const isDone = ({ composeHash }: Pick<Version, 'composeHash'>): boolean =>
      'kept' in edit ? !edit.kept.includes(composeHash) : composeHash === edit.composeHash;
    const isRevoked = edit.kind !== 'allow-version';
    const versions = app.versions.map((version) =>
      isDone(version)
        ? { ...version, request: null, wasAllowed: version.wasAllowed || !isRevoked, isRevoked }
        : version,
    );
    changed.set(edit.name, {
      ...app,
      versions,
      otherRevocations: app.otherRevocations.filter((one) => !isDone(one)),
      revocation: 'kept' in edit && app.revocation?.after === edit.after ? null : app.revocation,
    });
  }
  if (changed.size > 0) await saveApps(fleet, changed);
}
