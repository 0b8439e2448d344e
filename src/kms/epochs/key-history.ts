// What an audit log says about the programs that fetch each application's keys, and so about what they survive.

export interface AppHistory {
  /** Every request for keys named its root. A record of release 0.3 does not say so. */
  readonly isPinned: boolean;
  /** The latest root epoch under which a guest has booted. */
  readonly newestRoot: number;
  /** The boot flow that each instance last used: `old` is probably from before dstack 0.6.4. */
  readonly bootFlows: ReadonlyMap<string, 'old' | 'new' | 'unknown'>;
}

export interface KeyHistory {
  /** `part` if older or damaged records were left out, and `none` without a log on the disk. */
  readonly extent: 'whole' | 'part' | 'none';
  /** The applications that got keys, by id. */
  readonly apps: ReadonlyMap<string, AppHistory>;
  /** The root epoch of the last gateway certificate of each application. */
  readonly gatewayRoots: ReadonlyMap<string, number>;
}

export interface Findings {
  readonly problems: string[];
  /** As `problems`, where nothing shows that a guest is concerned. */
  readonly doubts?: string[];
  readonly notes: string[];
}

export const NO_HISTORY: KeyHistory = { extent: 'none', apps: new Map(), gatewayRoots: new Map() };

/** Applications that one sentence names. */
export const NAMED_APPS = 100;

export const LOG_LIMITS: Readonly<Record<KeyHistory['extent'], string>> = {
  whole: 'The audit log shows only the calls to this replica, so ask every replica.',
  part: 'Only a part of the audit log was searched, so a guest that booted long ago may be missing. It shows only the calls to this replica, so ask every replica.',
  none: 'No audit log was read, so it is not known how applications fetch their keys.',
};

export function appList(ids: readonly string[], gateway?: string): string {
  const named = ids.slice(0, NAMED_APPS).map((id) => (id === gateway ? `${id} (the gateway)` : id));
  return named.join(', ') + (ids.length > NAMED_APPS ? ` and ${ids.length - NAMED_APPS} more` : '');
}

/** Whether the disks and sealed secrets of an application open after a change of its keys. */
export function survivesNewKeys({ apps }: KeyHistory, appId: string): 'yes' | 'no' | 'unknown' {
  const flows = new Set(apps.get(appId)?.bootFlows.values() ?? ['unknown']);
  if (flows.has('old')) return 'no';
  return flows.has('unknown') ? 'unknown' : 'yes';
}

/** `dstack fleet rotate --app` tells these two problems apart by their first words. */
export const WOULD_STRAND = 'a new app epoch would probably strand';
export const MAY_STRAND = 'a new app epoch may strand';

/** What raising the app epoch of an application would break. */
export function appEpochFindings(history: KeyHistory, appId: string): Findings {
  const loss =
    'A guest image before dstack 0.6.4 opens neither its disk nor any sealed secrets in a new app epoch, so upgrade such an image first';
  const problems = {
    yes: [],
    no: [`${WOULD_STRAND} ${appId}, since the audit log shows an older boot flow. ${loss}`],
    unknown: [`${MAY_STRAND} ${appId}, since no audit record says how its guests boot. ${loss}`],
  };
  return { problems: problems[survivesNewKeys(history, appId)], notes: [LOG_LIMITS[history.extent]] };
}
