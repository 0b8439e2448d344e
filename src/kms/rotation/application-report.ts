import {
  type AppAuthorizer,
  type CurrentRoot,
  type EpochSource,
  oldestRootOf,
} from '../authorization/app-authorizer.ts';
import type { Keyring } from '../keys/keyring.ts';
import { appList, type Findings, type KeyHistory, LOG_LIMITS, NAMED_APPS } from './key-history.ts';
import { diagnosed, type DiagnosticCode } from '../../lib/errors/diagnostic.ts';

export interface ApplicationSources {
  readonly policy: Pick<AppAuthorizer, 'epochSource' | 'appRootEpoch' | 'info'>;
  /** The oldest root under which this KMS lets a guest boot. An earlier stay awaits its confirmation. */
  readonly oldestServed: number;
  readonly history: () => Promise<KeyHistory>;
}

/** The facts about applications, as one KMS knows them or as a whole fleet does. admin.proto explains them. */
export interface Applications {
  readonly history: KeyHistory;
  readonly policyKind: EpochSource['kind'];
  readonly gateway: string | undefined;
  readonly candidates: readonly string[];
  readonly stays: ReadonlyMap<string, number>;
  readonly silent: readonly string[];
  readonly dropped: readonly string[];
  readonly oldestStay: number | undefined;
  readonly oldestServed: number;
}

export type Roots = Pick<Keyring, 'currentEpoch' | 'firstSafeEpoch'>;

/** A policy service is asked about so many stays at once, and for so many milliseconds in all. */
const STAYS = { atOnce: 32, ms: 10_000 };
const NOTHING: Findings = { problems: [], notes: [] };
const STRANDED = {
  listed: 'APP_STRANDED_BY_FILE',
  asked: 'APP_STRANDED_BY_SERVICE',
  monotonic: 'APP_STRANDED_BY_CONTRACT',
} as const satisfies Record<EpochSource['kind'], DiagnosticCode>;

/** The report of one KMS. Never rejects. @param next the root epoch that awaits its activation */
export async function applicationReport(
  roots: Roots,
  registry: CurrentRoot,
  next: number | undefined,
  sources: ApplicationSources,
): Promise<Findings> {
  if (next === undefined && roots.currentEpoch === 0) return NOTHING;
  const apps = await gatherApplications(registry, next, sources);
  const found = judgeApplications(apps, roots, next);
  return found === NOTHING ? found : { ...found, notes: [...found.notes, LOG_LIMITS[apps.history.extent]] };
}

/**
 * Whom the next activation would strand, whom the last one did, and who stays on an earlier root.
 * @param remedy for those that would be stranded, from a caller that knows where the policy is
 */
export function judgeApplications(
  apps: Applications,
  roots: Roots,
  next: number | undefined,
  remedy?: string,
): Findings {
  const { gateway, silent, oldestStay: oldest = roots.currentEpoch } = apps;
  const isUrgent = roots.firstSafeEpoch() > roots.currentEpoch;
  const parts = [
    next === undefined ? NOTHING : stranded(apps, next, isUrgent, remedy),
    oldest < roots.currentEpoch && !isUrgent ? staying(apps, roots, oldest, oldest >= apps.oldestServed) : NOTHING,
    isUrgent ? NOTHING : leftBehind(apps, roots),
  ];
  if (parts.every((part) => part === NOTHING)) return NOTHING;
  return {
    problems: parts.flatMap(({ problems }) => problems),
    doubts: parts.flatMap(({ doubts = [] }) => doubts),
    notes: [
      ...parts.flatMap(({ notes }) => notes),
      ...(gateway === undefined ? ['The policy did not say whether there is a gateway.'] : []),
      ...sentence(silent, gateway, (names) => `The policy did not say whether these applications stay: ${names}.`),
    ],
  };
}

/** Never rejects. @param more ids of applications that have called other replicas */
export async function gatherApplications(
  registry: CurrentRoot | undefined,
  next: number | undefined,
  sources: ApplicationSources,
  more: readonly string[] = [],
): Promise<Applications> {
  const { epochSource: source } = sources.policy;
  const [history, info] = await Promise.all([sources.history(), sources.policy.info().catch(() => null)]);
  const gateway = info && (/^(?:0x)?([0-9a-f]{40})$/.exec(info.gatewayAppId?.toLowerCase() ?? '')?.[1] ?? '');
  const seen = [...new Set([...(gateway ? [gateway] : []), ...history.apps.keys(), ...more])];
  // An entry without a version cannot boot, but its stay still decides which root is shown.
  const known = source.kind === 'listed' ? [...(source.appEpochs()?.keys() ?? [])] : seen;
  const hasStays = registry?.oldestRootEpoch !== undefined;
  const { stays, silent } = await staysOf(hasStays ? known : [], sources);
  const apps = {
    history,
    policyKind: source.kind,
    gateway: gateway ?? undefined,
    candidates: source.kind === 'listed' ? source.deployable() : seen,
    stays,
    silent,
    dropped: [],
    oldestStay: hasStays ? oldestRootOf(registry) : undefined,
    oldestServed: sources.oldestServed,
  };
  return next === undefined ? apps : { ...apps, dropped: await droppedOf(unsafeOf(apps, next), source) };
}

async function staysOf(ids: readonly string[], { policy }: ApplicationSources) {
  const source = policy.epochSource;
  const stays = new Map<string, number>();
  const open = new Set(ids);
  const ask = async (id: string): Promise<void> => {
    const stay =
      source.kind === 'asked' ? (await source.lookUp(id))?.appRootEpoch : await policy.appRootEpoch(id, 'report');
    if (stay !== undefined) stays.set(id, stay);
    open.delete(id);
  };
  const deadline = performance.now() + STAYS.ms;
  for (let at = 0; at < ids.length && performance.now() < deadline; at += STAYS.atOnce)
    await Promise.allSettled(ids.slice(at, at + STAYS.atOnce).map(ask));
  return { stays, silent: [...open] };
}

/** Without a leak, an application is safe if it stays, or is known to send its pin. */
function unsafeOf({ history, gateway, candidates, stays }: Applications, next: number): readonly string[] {
  // A gateway stops trusting a root on which nobody stays.
  const isSafe = (id: string): boolean =>
    (stays.get(id) ?? next) < next || (gateway === '' && history.apps.get(id)?.isPinned === true);
  return candidates.filter((id) => !isSafe(id));
}

function stranded(apps: Applications, next: number, isUrgent: boolean, remedy?: string): Findings {
  const { history, gateway, candidates, policyKind } = apps;
  const unsafe = isUrgent ? candidates : unsafeOf(apps, next);
  const dropped = apps.dropped.filter((id) => unsafe.includes(id));
  const ids = unsafe.filter((id) => !dropped.includes(id));
  const notes = sentence(dropped, gateway, (names) => `The policy service no longer knows ${names}.`);
  if (isUrgent) {
    const needs = (names: string): string =>
      `Once root epoch ${next} is active, these applications need a new pin and a fresh disk: ${names}. Copy their data out while they run, and before the gateway restarts or moves.`;
    const others = `Root epoch ${next} follows a leak, so do not delay it. An application that stays or sends an old pin then gets no keys until it moves, so copy its data out first. Replace the admin token and the holders' keys before the next backup, if they may have leaked too.`;
    return { problems: [], notes: [...sentence(ids, gateway, needs), others, ...notes] };
  }
  const isBlind = history.extent === 'none' && policyKind !== 'listed';
  const who = isBlind
    ? ['this KMS has no audit log on a disk or is still reading it, and cannot name them']
    : sentence(ids, gateway, (names) => names);
  const problems = who.map((names) => {
    const text = `activating root epoch ${next} would strand applications that do not stay, and are not known to be safe by their pin: ${names}. Their guests would get other keys, or no longer boot`;
    return remedy === undefined ? diagnosed(text, STRANDED[policyKind]) : `${text}. ${remedy}`;
  });
  const hasGuests = (id: string): boolean => id === gateway || history.apps.get(id)?.hasBooted === true;
  // Scripts rely on a clean report where all clients send their pin, which a replica that never saw them cannot tell.
  const found = ids.some(hasGuests) ? { problems } : { problems: [], doubts: problems };
  const returned = candidates.filter((id) => (history.apps.get(id)?.newestRoot ?? 0) >= next);
  notes.push(
    ...sentence(
      returned,
      gateway,
      (names) =>
        `These had moved to root epoch ${next} before a rollback: ${names}. If they pin an earlier root now, give them the usual address in kms_urls before the activation.`,
    ),
  );
  return { ...found, notes };
}

async function droppedOf(ids: readonly string[], source: EpochSource): Promise<readonly string[]> {
  if (source.kind !== 'asked') return [];
  const answers = await Promise.all(ids.slice(0, NAMED_APPS).map((id) => source.lookUp(id).catch(() => undefined)));
  return ids.filter((_, at) => answers[at] === null);
}

/** The applications whose guests have not booted under the root that the policy gives them. */
function leftBehind({ history, gateway, candidates, stays }: Applications, roots: Roots): Findings {
  const ids = candidates.filter((id) => {
    const app = history.apps.get(id);
    return app?.hasBooted === true && app.newestRoot < Math.min(stays.get(id) ?? Infinity, roots.currentEpoch);
  });
  if (ids.length === 0) return NOTHING;
  const remedy = ids.some((id) => (history.apps.get(id)?.newestRoot ?? 0) < roots.firstSafeEpoch())
    ? 'Copy their data out while they run. Then deploy them with the new pin on a fresh disk, the gateway first'
    : 'Move them before they restart, or let them stay on that root unless the policy is a contract';
  const text = `These last got their keys under an earlier root, on which they do not stay: ${appList(ids, gateway)}. With its pin they do not boot again. ${remedy}.`;
  return { problems: [], notes: [text] };
}

function staying(apps: Applications, roots: Roots, oldest: number, isConfirmed: boolean): Findings {
  const { history, gateway, stays } = apps;
  const [current, firstSafe] = [roots.currentEpoch, roots.firstSafeEpoch()];
  const behind = [...stays].flatMap(([id, epoch]) => (epoch < current ? [id] : []));
  const { problems, notes }: Findings = { problems: [], notes: [] };
  for (let epoch = oldest; epoch < current; epoch++) {
    const ids = behind.filter((id) => stays.get(id) === epoch);
    if (ids.length === 0 && epoch > oldest) continue;
    const names = appList(ids, gateway) || 'this KMS cannot name them';
    if (epoch >= firstSafe) notes.push(`Applications stay on root epoch ${epoch}: ${names}.`);
    else
      problems.push(
        `applications stay on root epoch ${epoch}, which has leaked: ${names}. Deploy them with the new pin on a fresh disk, and end their stay`,
      );
  }
  const later = apps.candidates.filter(
    (id) => stays.get(id) !== oldest && (history.apps.get(id)?.newestRoot ?? 0) > oldest,
  );
  notes.push(
    `The usual address shows root epoch ${oldest}${isConfirmed ? '' : ' once the stay is confirmed'}. A guest that pins root epoch ${current} needs kms_urls like https://root-${current}.<name of the KMS>:<port>.`,
    ...sentence(
      later,
      gateway,
      (names) =>
        `These were given keys of a later root, and at the usual address they get neither keys nor certificates: ${names}.`,
    ),
  );
  if (gateway && !isConfirmed)
    notes.push(`A gateway that pins root epoch ${oldest} does not boot until every replica has confirmed the stay.`);
  else if (gateway && history.gatewayRoots.get(gateway) !== current) {
    const isSafe = (history.gatewayRoots.get(gateway) ?? oldest) >= firstSafe;
    // A replica that the gateway never called knows only its stay.
    const stay = stays.get(gateway);
    const boots = (stay ?? current) <= (history.apps.get(gateway)?.newestRoot ?? stay ?? oldest);
    const action = isSafe
      ? `${boots ? 'Restart the gateway' : 'Let the gateway stay on the root that it pins, and only then restart it,'} before the first guest moves`
      : 'Move the gateway once the data of its guests is out, and do not restart it before unless it stays on the root that it pins';
    notes.push(`${action}: the audit log shows no certificate for it under root epoch ${current}.`);
  }
  return { problems, notes };
}

/** None without an application. */
function sentence(ids: readonly string[], gateway: string | undefined, text: (names: string) => string): string[] {
  return ids.length === 0 ? [] : [text(appList(ids, gateway))];
}
