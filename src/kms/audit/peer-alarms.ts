import type { LogCheckpoint } from './log-checkpoint.ts';

/** What a URL of `core.audit.peers` led to. */
export interface PeerAddress {
  readonly url: string;
  /** Name of the log that it showed last. */
  readonly log: string;
  /** True once it has shown two logs in turn, as a load balancer does. There the end of a log proves nothing. */
  readonly isShared: boolean;
}

export interface KnownLogs {
  /** The last position of each log, or that from which it went back. */
  readonly checkpoints: readonly LogCheckpoint[];
  /** Names of logs that went back. */
  readonly broken: readonly string[];
  readonly places?: readonly PeerAddress[];
  /** `by` is the log that took the place of `log` at the same URL. */
  readonly replaced?: readonly { readonly log: string; readonly by: string }[];
  /** The last position of each log that replaced another. */
  readonly successors?: readonly LogCheckpoint[];
}

export interface CheckpointMemory {
  load(): Promise<KnownLogs>;
  save(known: KnownLogs): Promise<void>;
}

/** The log of a peer that has lost records. */
export interface PeerAlarm {
  readonly log: string;
  /** The peer; "" if that is no longer known. */
  readonly url: string;
  /** The log that took its place; "" if it was cut or rewritten. */
  readonly replacedBy: string;
  /** Number and hash of the last record that it is known to have had. */
  readonly records: number;
  readonly head: string;
}

export interface PeerAlarms {
  list(): Promise<readonly PeerAlarm[]>;
  clear(log: string): Promise<void>;
}

export function alarmsIn({ checkpoints, broken, places = [], replaced = [], successors = [] }: KnownLogs): PeerAlarm[] {
  return [...new Set([...broken, ...replaced.map(({ log }) => log)])].map((log) => {
    const replacedBy = replaced.find((entry) => entry.log === log)?.by ?? '';
    const url = places.find((place) => place.log === log || place.log === replacedBy)?.url ?? '';
    const { count = 0, head = '' } = [...checkpoints, ...successors].find((kept) => kept.log === log) ?? {};
    return { log, url, replacedBy, records: count, head };
  });
}

/** A log that went back loses its position too, or the next round would raise the alarm again. */
export function withoutAlarm(known: KnownLogs, name: string): KnownLogs {
  const { checkpoints, broken, replaced = [], successors = [] } = known;
  const stays = ({ log }: LogCheckpoint): boolean => log !== name || !broken.includes(name);
  return {
    ...known,
    checkpoints: checkpoints.filter(stays),
    successors: successors.filter(stays),
    broken: broken.filter((log) => log !== name),
    replaced: replaced.filter(({ log }) => log !== name),
  };
}

/** The alarms that were raised under other root epochs. A file that cannot be read has none. */
export function storedAlarms(memories: readonly CheckpointMemory[]): PeerAlarms {
  const load = (memory: CheckpointMemory): Promise<KnownLogs> =>
    memory.load().catch(() => ({ checkpoints: [], broken: [] }));
  return {
    list: async () => (await Promise.all(memories.map(load))).flatMap(alarmsIn),
    async clear(name) {
      for (const memory of memories) {
        const known = await load(memory);
        if (alarmsIn(known).some(({ log }) => log === name)) await memory.save(withoutAlarm(known, name));
      }
    },
  };
}
