// `dstack fleet revoke`. It needs only the policy, so that no fault of a machine holds it up.
import { CommandError } from '../../../lib/errors/command-error.ts';
import { LOSE_MUTUAL_TLS } from '../../delayed-effects.ts';
import { finding, PersonMustAct, REPEAT } from '../finding.ts';
import { type App, newApp, readApps, saveApps } from '../folder/apps.ts';
import { isOnChain } from '../policy/by-hand.ts';
import { findApp, proposeChange, readPolicy } from '../policy/change-policy.ts';
import { type PolicyView, versionsOf, type Wait } from '../policy/policy.ts';
import { refused, type Run } from '../run.ts';
import { hashesStarting } from './known-hashes.ts';
import { lastChangeNumber, revocationsDue } from './requests.ts';
import { readVersionName, versionName } from './version-name.ts';

/** Takes the next step of every requested revocation. Returns null once the policy has them all. */
export async function continueRevocations(run: Run): Promise<Wait | null> {
  const edits = revocationsDue(run);
  return edits.length === 0 ? null : proposeChange(run, { code: 'REVOKE_VERSIONS', subject: '', edits });
}

/** @param targets such as `web@5d41c7a09be3`, or `web` for all its versions */
export async function revoke(run: Run, targets: readonly string[]): Promise<readonly string[]> {
  const { fleet } = run;
  const named = targets.map(readVersionName);
  const singly = new Set(named.flatMap(({ name, start }) => (start === null ? [] : [name])));
  await recordUnknownApps(run, named);
  const view = singly.size === 0 ? null : await readPolicy(run, true);
  const [apps, after] = [new Map(readApps(fleet)), lastChangeNumber(fleet)];
  const dueByName = Map.groupBy(revocationsDue(run), (edit) => ('after' in edit ? edit.name : null));
  for (const { name, start } of named) {
    const app = apps.get(name);
    if (app === undefined)
      throw new CommandError(
        'USAGE',
        `${name} names no application of this folder or its policy. \`dstack fleet status\` lists them. If a colleague has allowed it, get their copy of the folder`,
      );
    // A repeated command must not propose again what the signers have just cancelled.
    const isDue = (hash: string | null): boolean =>
      (dueByName.get(name) ?? []).some((edit) => ('composeHash' in edit ? edit.composeHash : null) === hash);
    // A revocation of all versions that is under way leaves out those that were asked for since.
    const ofAll = isDue(null) ? (app.revocation?.kept ?? []) : [null];
    const hashes = start === null ? ofAll : [theOneVersion(run, name, app, start, view)];
    apps.set(
      name,
      hashes.filter((hash) => !isDue(hash)).reduce((asked, hash) => withRevocation(asked, hash, after), app),
    );
  }
  await saveApps(fleet, apps);
  const staying = [...apps].flatMap(([name, app]) => (singly.has(name) ? stayingVersions(name, app, view) : []));
  const others = staying.length === 0 ? [] : [`This leaves ${staying.join(', ')} as before.`];
  const wait = await continueRevocations(run);
  const names = new Intl.ListFormat('en').format(targets);
  if (wait !== null)
    throw new PersonMustAct(
      wait,
      finding('NOTE', '', [`Until that is done, ${names} can get keys, if it was allowed.`, ...others]),
      REPEAT,
    );
  return [`Revoked ${names}. Running instances keep the keys they have. ${LOSE_MUTUAL_TLS}`, ...others];
}

/** A colleague may have allowed the first version since this copy of the folder was made. */
async function recordUnknownApps(run: Run, named: readonly { readonly name: string }[]): Promise<void> {
  for (const { name } of named) {
    const id = readApps(run.fleet).has(name) ? null : await findApp(run, name);
    if (id !== null) await saveApps(run.fleet, [[name, newApp(id)]]);
  }
}

/** @throws CommandError REFUSED unless exactly one version has that start */
function theOneVersion({ fleet }: Run, name: string, app: App, start: string, view: PolicyView | null): string {
  const matches = hashesStarting(start, app, view);
  const whole = matches.map((hash) => `  ${name}@${hash}`);
  if (isOnChain(fleet) && view?.isComplete === false) {
    if (start.length === 64) return start;
    throw refused(
      `nothing is revoked, since the contract's events were not searched completely, and ${name}@${start} may mean a version that was not seen. Give the whole hash.`,
      ...whole,
    );
  }
  const [hash, second] = matches;
  if (hash === undefined)
    throw refused(`${name}@${start} is not allowed, so nothing is revoked. \`dstack fleet status\` lists the versions`);
  if (second !== undefined)
    throw refused(`nothing is revoked, since ${name}@${start} means several versions. Give one of these:`, ...whole);
  return hash;
}

/** The versions that get keys, or are about to, and that no request revokes. */
function stayingVersions(name: string, app: App, view: PolicyView | null): string[] {
  const { listed, queued } = versionsOf(view, app.id);
  const askedTo = (to: 'allow' | 'revoke'): string[] =>
    app.versions.flatMap(({ request, composeHash }) => (request?.to === to ? [composeHash] : []));
  const leaving = [...askedTo('revoke'), ...app.otherRevocations.map(({ composeHash }) => composeHash)];
  return [...new Set([...listed, ...queued, ...askedTo('allow')]).difference(new Set(leaving))]
    .filter((hash) => app.revocation?.kept.includes(hash) ?? true)
    .map((composeHash) => versionName(name, { composeHash }));
}

/** @param composeHash null for all versions */
function withRevocation(app: App, composeHash: string | null, after: number): App {
  const { versions } = app;
  if (composeHash === null) {
    const withdrawn = versions.map((version) =>
      version.request?.to === 'allow' ? { ...version, request: null } : version,
    );
    return { ...app, versions: withdrawn, revocation: { after, kept: [] } };
  }
  const version = versions.find((one) => one.composeHash === composeHash);
  if (version === undefined) {
    const others = app.otherRevocations.filter((one) => one.composeHash !== composeHash);
    return { ...app, otherRevocations: [...others, { composeHash, after }] };
  }
  return {
    ...app,
    versions: versions.with(versions.indexOf(version), { ...version, request: { to: 'revoke', after } }),
  };
}
