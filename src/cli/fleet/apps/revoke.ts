// `dstack fleet revoke`. It needs only the policy, so that no fault of a machine holds it up.
import { CommandError } from '../../../lib/errors/command-error.js';
import { LOSE_MUTUAL_TLS } from '../../delayed-effects.js';
import { finding, PersonMustAct, REPEAT } from '../finding.js';
import { type App, readApps, saveApps } from '../folder/apps.js';
import { proposeChange } from '../policy/change-policy.js';
import type { Wait } from '../policy/policy.js';
import { refused, type Run } from '../run.js';
import { lastChangeNumber, revocationsDue } from './requests.js';

/** Takes the next step of every requested revocation. Returns null once the policy has them all. */
export async function continueRevocations(run: Run): Promise<Wait | null> {
  const edits = revocationsDue(run);
  return edits.length === 0 ? null : proposeChange(run, { code: 'REVOKE_VERSIONS', subject: '', edits });
}

/** @param targets such as `web@1`, or `web` for all its versions */
export async function revoke(run: Run, targets: readonly string[]): Promise<readonly string[]> {
  const { fleet } = run;
  const [apps, due] = [new Map(readApps(fleet)), revocationsDue(run)];
  const [after, dueByName] = [
    lastChangeNumber(fleet),
    Map.groupBy(due, (edit) => ('after' in edit ? edit.name : null)),
  ];
  for (const target of targets) {
    const [, name = '', number] = /^([^@]+)(?:@([1-9]\d*))?$/.exec(target) ?? [];
    const app = apps.get(name);
    if (app === undefined)
      throw new CommandError(
        'USAGE',
        `${target} names no application of this fleet. Give one such as web or web@1, as \`dstack fleet status\` lists them`,
      );
    // A repeated command must not propose again what the signers have just cancelled.
    const isDue = (one: number | null): boolean =>
      (dueByName.get(name) ?? []).some((edit) => ('number' in edit ? edit.number : null) === one);
    const named = number === undefined ? null : Number(number);
    // A revocation of all versions that is under way leaves out those that were asked for since.
    const numbers = named === null && isDue(null) ? versionsAfterRevocation(app) : [named];
    apps.set(
      name,
      numbers.filter((one) => !isDue(one)).reduce((asked, one) => withRevocation(name, asked, one, after), app),
    );
  }
  await saveApps(fleet, apps);
  const wait = await continueRevocations(run);
  const names = new Intl.ListFormat('en').format(targets);
  const withNumber = new Set(targets.filter((target) => target.includes('@')).map((target) => target.split('@')[0]));
  const staying = [...readApps(fleet)]
    .filter(([name]) => withNumber.has(name))
    .flatMap(([name, { versions }]) =>
      versions
        .slice(-1)
        .filter(({ request }) => request?.to !== 'revoke')
        .map(({ number }) => `${name}@${number}`),
    )
    .filter((version) => !targets.includes(version));
  const others = staying.length === 0 ? [] : [`This leaves ${staying.join(', ')} as before.`];
  if (wait !== null)
    throw new PersonMustAct(
      wait,
      finding('NOTE', '', [`Until that is done, ${names} can get keys, if it was allowed.`, ...others]),
      REPEAT,
    );
  return [`Revoked ${names}. Running instances keep the keys they have. ${LOSE_MUTUAL_TLS}`, ...others];
}

function versionsAfterRevocation({ versions, revocation }: App): number[] {
  return versions.flatMap(({ number, wasAllowed, request }) =>
    number > (revocation?.upTo ?? 0) && (wasAllowed || request !== null) ? [number] : [],
  );
}

/** @param number null for all versions */
function withRevocation(name: string, app: App, number: number | null, after: number): App {
  const { versions } = app;
  if (number === null) {
    const withdrawn = versions.map((version) =>
      version.request?.to === 'allow' ? { ...version, request: null } : version,
    );
    return { ...app, versions: withdrawn, revocation: { after, upTo: versions.at(-1)?.number ?? 0 } };
  }
  const version = versions.find((one) => one.number === number);
  if (version === undefined || (!version.wasAllowed && version.request === null))
    throw refused(
      `${name}@${number} was never allowed, so nothing is revoked. \`dstack fleet status\` lists the versions`,
    );
  return {
    ...app,
    versions: versions.with(versions.indexOf(version), { ...version, request: { to: 'revoke', after } }),
  };
}
