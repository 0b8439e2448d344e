import type { Log } from '../../lib/log/log.js';
import type { Metric } from '../../lib/metrics/metric.js';
import type { BackupPolicy } from '../backup/holders.js';
import type { PublicRoots } from '../keyring.js';
import type { Problem } from '../readiness/readiness.js';
import type { Peer } from './peer.js';
import {
  compareWithPeer,
  type Comparison,
  isReplica,
  lackedEpoch,
  type OwnState,
  type PeerState,
  readPeerState,
} from './peer-state.js';
import { canonicalText } from './shared-settings.js';

/** Milliseconds that an edit may take to reach every replica. */
const LASTING_MS = 90_000;

export interface ReplicaWatchOptions {
  readonly peers: readonly Peer[];
  /** Never rejects. */
  readonly own: () => Promise<OwnState>;
  /** Takes the backup receipt of a peer. Never rejects. */
  readonly learn: (receipt: string) => Promise<void>;
  /** Milliseconds, never going back. */
  readonly now: () => number;
  readonly log: Log;
}

interface Seen extends Comparison {
  /** The look that this is from. */
  readonly turn: number;
  /** The last response, also of a peer that is silent now. */
  readonly state: PeerState | null;
  readonly isSilent: boolean;
  /** When each difference was first seen. */
  readonly since: ReadonlyMap<string, number>;
  readonly lasting: readonly string[];
}

/** A measured list of peers outlives the retired ones, so silence is no difference. */
const SILENT = { isSilent: true, differences: [], lasting: [], notCompared: 'it gives no answer' };
const UNSEEN: Seen = { ...SILENT, turn: 0, state: null, since: new Map() };

/** Compares this KMS with its peers (spec/replicas.md section 2). Nobody knows which side is right, so it only warns. */
export class ReplicaWatch {
  readonly #options: ReplicaWatchOptions;
  readonly #seen: Map<string, Seen>;
  #turn = 0;

  constructor(options: ReplicaWatchOptions) {
    this.#options = options;
    this.#seen = new Map(options.peers.map(({ link }) => [link.url, UNSEEN]));
  }

  /** Asks every peer once. Never rejects. */
  async look(): Promise<void> {
    const { peers, learn } = this.#options;
    if (peers.length === 0) return;
    const [turn, own] = [++this.#turn, this.#options.own()];
    const ask = async (peer: Peer): Promise<void> => {
      const state = await peer
        .describe()
        .then(readPeerState)
        .catch(() => null);
      this.#note(peer.link.url, turn, await own, state);
      if (state !== null) await learn(state.backupReceipt);
    };
    await Promise.all(peers.map(ask));
  }

  get comparisons(): (Comparison & { readonly url: string })[] {
    return this.#options.peers.map((peer) => {
      const { differences, notCompared } = this.#seenOf(peer);
      return { url: peer.link.url, differences, notCompared };
    });
  }

  get silent(): string[] {
    return [...this.#seen].filter(([, { isSilent }]) => isSilent).map(([url]) => url);
  }

  /** The peers whose policy has differed for a while. */
  get withOtherPolicy(): string[] {
    return [...this.#seen].filter(([, { lasting }]) => lasting.includes('policy')).map(([url]) => url);
  }

  problem(): Problem | null {
    const detail = [...this.#seen]
      .flatMap(([url, { lasting }]) => (lasting.length > 0 ? [differsIn(url, lasting)] : []))
      .join('; ');
    return detail === '' ? null : { status: 'warning', reason: 'replicas differ', detail };
  }

  /** Why a backup of `roots` for `policy` may not protect the fleet, as of the last `look`. */
  backupProblems(roots: readonly PublicRoots[], policy: BackupPolicy): string[] {
    return [...this.#seen].flatMap(([url, { state, isSilent }]) => {
      if (state === null || !isReplica(roots, state)) return [];
      const epoch = lackedEpoch(roots, state);
      if (epoch !== null)
        return `${url} serves root epoch ${epoch}, whose root this backup lacks: back up a replica that has it`;
      if (isSilent || ['', canonicalText(policy)].includes(state.holders)) return [];
      return `${url} has other holders or another threshold: give every replica today's core.backup, or stop the outdated ones, and back up again`;
    });
  }

  metrics(): readonly Metric[] {
    const byPeer = (name: string, help: string, value: (seen: Seen, peer: Peer) => number): Metric => ({
      name,
      help,
      type: name.endsWith('_total') ? 'counter' : 'gauge',
      samples: this.#options.peers.map((peer) => ({
        labels: { peer: peer.link.url },
        value: value(this.#seenOf(peer), peer),
      })),
    });
    return [
      byPeer(
        'dstack_kms_peer_differences',
        'Lasting differences from another replica: the policy, the held roots and each shared setting.',
        ({ lasting }) => lasting.length,
      ),
      byPeer('dstack_kms_peer_compared', '1 when another replica could be compared in full.', ({ notCompared }) =>
        Number(notCompared === ''),
      ),
      byPeer(
        'dstack_kms_peer_unanswered_total',
        'Requests for the epochs of another replica that got no valid answer.',
        (_, { failures }) => failures,
      ),
    ];
  }

  #seenOf({ link, isSilent, state }: Peer): Seen {
    const seen = this.#seen.get(link.url) ?? UNSEEN;
    if (state === 'self') return { ...seen, notCompared: 'it has led to this KMS itself' };
    return isSilent && seen.notCompared === '' ? { ...seen, notCompared: 'it exchanges no epochs' } : seen;
  }

  #note(url: string, turn: number, own: OwnState, state: PeerState | null): void {
    const before = this.#seen.get(url) ?? UNSEEN;
    if (before.turn > turn) return;
    if (state === null) return void this.#seen.set(url, { ...before, ...SILENT, turn });
    const now = this.#options.now();
    const comparison = compareWithPeer(own, state);
    const since = new Map(comparison.differences.map((what) => [what, before.since.get(what) ?? now]));
    const lasting = [...since].filter(([, first]) => now - first >= LASTING_MS).map(([what]) => what);
    if (lasting.some((what) => !before.lasting.includes(what)))
      this.#options.log.warn({ peer: url }, differsIn(url, lasting));
    this.#seen.set(url, { ...comparison, turn, state, isSilent: false, since, lasting });
  }
}

function differsIn(url: string, differences: readonly string[]): string {
  return `${url} differs from this KMS in ${differences.join(', ')}`;
}
