// What an audit log says about the programs that fetch each application's keys, and so about what they survive.

/** A release of keys, or of a gateway's certificate. admin.proto explains its fields. */
export interface Caller {
  readonly time: bigint;
  readonly release: string;
  readonly appId: string;
  readonly composeHash: string;
  readonly osImageHash: string;
  readonly instanceId: string;
  readonly client: string;
  readonly rootEpoch: number;
  readonly isGateway: boolean;
}

/** In place of an instance id: instances that are not told apart, so that no later boot replaces theirs. */
export const UNNAMED = '*';
/** In place of an instance id: instances that have booted again since. */
export const REBOOTED = '-';

type BootFlow = 'old' | 'new' | 'unknown';

export interface AppHistory {
  /** Every request for keys named its root. A record without `client` does not say so. */
  readonly isPinned: boolean;
  /** The latest root epoch under which a guest has booted. */
  readonly newestRoot: number;
  /** The boot flow that each instance last used: `old` is probably from before dstack 0.6.4. */
  readonly bootFlows: ReadonlyMap<string, BootFlow>;
}

export interface KeyHistory {
  /** `part` if the facts of some records are lost, and `none` if there is no log on the disk or it is still being read. */
  readonly extent: 'whole' | 'part' | 'none';
  /** The last one of each kind, oldest first. */
  readonly callers: readonly Caller[];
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

export const NO_HISTORY: KeyHistory = { extent: 'none', callers: [], apps: new Map(), gatewayRoots: new Map() };

/** Applications that one sentence names. */
export const NAMED_APPS = 100;

export const LOG_LIMITS: Readonly<Record<KeyHistory['extent'], string>> = {
  whole: 'The audit log shows only the calls to this replica, so ask every replica.',
  part: 'Only a part of the audit log is known, so a guest may be missing. It shows only the calls to this replica, so ask every replica.',
  none: 'No audit log was read, so it is not known how applications fetch their keys.',
};

const BOOT_FLOWS = new Map<string, 'old' | 'new'>([
  ['unpinned', 'old'],
  ['self-signed', 'new'],
]);

/** null for a call that is no boot of a guest. */
export function bootFlowOf({ release, client }: Pick<Caller, 'release' | 'client'>): BootFlow | null {
  if (release !== 'GetAppKey' || client === 'pinned' || client === 'application') return null;
  return BOOT_FLOWS.get(client) ?? 'unknown';
}

/** True for the boot of a guest that is not known to survive new keys. */
export function mayStrand(caller: Pick<Caller, 'release' | 'client'>): boolean {
  return (bootFlowOf(caller) ?? 'new') !== 'new';
}

/** @param all of one log or of several, in any order */
export function historyOf(extent: KeyHistory['extent'], all: readonly Caller[]): KeyHistory {
  const last = new Map<string, Caller>();
  for (const caller of all.toSorted((a, b) => Number(a.time - b.time))) {
    const { release, appId, composeHash, osImageHash, instanceId, client, rootEpoch, isGateway } = caller;
    if (!/^[0-9a-f]{40}$/.test(appId)) continue;
    const kind = [release, appId, composeHash, osImageHash, instanceId, client, rootEpoch, isGateway].join();
    last.delete(kind);
    last.set(kind, caller);
  }
  const apps = new Map<string, { isPinned: boolean; newestRoot: number; bootFlows: Map<string, BootFlow> }>();
  const gatewayRoots = new Map<string, number>();
  for (const { release, appId, instanceId, client, isGateway, rootEpoch } of last.values()) {
    if (isGateway) {
      gatewayRoots.set(appId, rootEpoch);
      continue;
    }
    const app = apps.get(appId) ?? { isPinned: true, newestRoot: 0, bootFlows: new Map() };
    apps.set(appId, app);
    if (client === 'pinned') continue;
    app.isPinned = false;
    const flow = bootFlowOf({ release, client });
    if (flow === null) continue;
    app.newestRoot = Math.max(app.newestRoot, rootEpoch);
    if (instanceId !== REBOOTED) app.bootFlows.set(instanceId === UNNAMED ? flow : instanceId, flow);
  }
  return { extent, callers: [...last.values()], apps, gatewayRoots };
}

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

/** What raising the app epoch of an application would break. */
export function appEpochFindings(history: KeyHistory, appId: string): Findings {
  const loss =
    'A guest image before upstream dstack 0.6.4 opens neither its disk nor any sealed secrets in a new app epoch, so upgrade such an image first';
  const problems = {
    yes: [],
    no: [`a new app epoch would probably strand ${appId}, since the audit log shows an older boot flow. ${loss}`],
    unknown: [`a new app epoch may strand ${appId}, since no audit record says how its guests boot. ${loss}`],
  };
  return { problems: problems[survivesNewKeys(history, appId)], notes: [LOG_LIMITS[history.extent]] };
}
