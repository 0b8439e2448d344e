// What an audit log says about how each application fetches its keys, and under which root.

/** A release of keys, or of a gateway's certificate. admin.proto explains its fields. */
export interface Caller {
  readonly time: bigint;
  readonly release: string;
  readonly appId: string;
  readonly composeHash: string;
  readonly client: string;
  readonly rootEpoch: number;
  readonly isGateway: boolean;
}

export interface AppHistory {
  /** Every request for keys named its root. A record without `client` does not say so. */
  readonly isPinned: boolean;
  /** The latest root epoch under which a guest has booted. */
  readonly newestRoot: number;
  /** A guest has fetched its keys during a boot, without a pin. */
  readonly hasBooted: boolean;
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

/** @param all of one log or of several, in any order */
export function historyOf(extent: KeyHistory['extent'], all: readonly Caller[]): KeyHistory {
  const last = new Map<string, Caller>();
  for (const caller of all.toSorted((a, b) => Number(a.time - b.time))) {
    const { release, appId, composeHash, client, rootEpoch, isGateway } = caller;
    if (!/^[0-9a-f]{40}$/.test(appId)) continue;
    const kind = [release, appId, composeHash, client, rootEpoch, isGateway].join();
    last.delete(kind);
    last.set(kind, caller);
  }
  const apps = new Map<string, { isPinned: boolean; newestRoot: number; hasBooted: boolean }>();
  const gatewayRoots = new Map<string, number>();
  for (const { release, appId, client, isGateway, rootEpoch } of last.values()) {
    if (isGateway) {
      gatewayRoots.set(appId, rootEpoch);
      continue;
    }
    const app = apps.get(appId) ?? { isPinned: true, newestRoot: 0, hasBooted: false };
    apps.set(appId, app);
    if (client === 'pinned') continue;
    app.isPinned = false;
    if (release !== 'GetAppKey' || client === 'application') continue;
    app.hasBooted = true;
    app.newestRoot = Math.max(app.newestRoot, rootEpoch);
  }
  return { extent, callers: [...last.values()], apps, gatewayRoots };
}

export function appList(ids: readonly string[], gateway?: string): string {
  const named = ids.slice(0, NAMED_APPS).map((id) => (id === gateway ? `${id} (the gateway)` : id));
  return named.join(', ') + (ids.length > NAMED_APPS ? ` and ${ids.length - NAMED_APPS} more` : '');
}
