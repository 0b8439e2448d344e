import type { Log } from '../../lib/log/log.ts';
import type { Metric } from '../../lib/metrics/metric.ts';
import type { BackupPolicy } from '../backup/holders.ts';
import type { PublicRoots } from '../keys/keyring.ts';
import type { Problem } from '../health/readiness.ts';
import type { Peer } from '../replicas/peer.ts';
import {
  compareWithPeer,
  type Comparison,
  isReplica,
  lackedEpoch,
  type OwnState,
  type PeerState,
  readPeerState,
} from '../replicas/peer-state.ts';
import { canonicalText } from '../replicas/shared-settings.ts';
import { diagnosed } from '../../lib/errors/diagnostic.ts';

/** A difference is reported after this many milliseconds, because an edit takes time to reach every replica. */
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

/** What the last look at one peer has shown. */
interface Seen extends Comparison {
  /** The number of that look. */
  readonly turn: number;
  /** The last response, also of a peer that is unreachable now. */
  readonly state: PeerState | null;
  readonly isUnreachable: boolean;
  /** When each difference was first seen. */
  readonly since: ReadonlyMap<string, number>;
  /** The differences that are at least `LASTING_MS` old. */
  readonly lasting: readonly string[];
}

/** An unreachable peer has no differences. It may be retired, since a measured configuration lists it for ever. */
const UNREACHABLE = { isUnreachable: true, differences: [], lasting: [], notCompared: 'it gives no answer' };
const UNSEEN: Seen = { ...UNREACHABLE, turn: 0, state: null, since: new Map() };

/** Compares this KMS with its peers (spec/replicas.md section 2). Nobody knows which side is right, so it only warns. */
export class ReplicaWatch {
  readonly #options: ReplicaWatchOptions;
  readonly #seen: Map<string, Seen>;
  #turn = 0;

  constructor(options: ReplicaWatchOptions) {
    this.#options = options;
    this.#seen = new Map(options.peers.map(({ link }) => [link.url, UNSEEN]));
  }

  /**
   * Calls GetMeta of every peer once, notes how each differs from this KMS, and takes its backup receipt. Never
   * rejects.
   */
  async look(): Promise<void> {
    const { peers, learn } = this.#options;
    if (peers.length === 0) return;
    const turn = ++this.#turn;
    const own = this.#options.own();
    const ask = async (peer: Peer): Promise<void> => {
      const state = await peer
        .describe()
        .then(readPeerState)
        .catch(() => null);
      this.#keepComparison(peer.link.url, turn, await own, state);
      if (state !== null) await learn(state.backupReceipt);
    };
    await Promise.all(peers.map(ask));
  }

  get comparisons(): (Comparison & { readonly url: string })[] {
    return this.#options.peers.map((peer) => {
      const { differences, notCompared } = this.#lastComparisonWith(peer);
      return { url: peer.link.url, differences, notCompared };
    });
  }

  get unreachable(): string[] {
    return [...this.#seen].filter(([, { isUnreachable }]) => isUnreachable).map(([url]) => url);
  }

  /** The peers whose policy has differed for a while. */
  get withOtherPolicy(): string[] {
    return [...this.#seen].filter(([, { lasting }]) => lasting.includes('policy')).map(([url]) => url);
  }

  /**
   * Returns a readiness warning that names each peer with a difference at least `LASTING_MS` old, or null if none has
   * one.
   */
  problem(): Problem | null {
    const detail = [...this.#seen]
      .flatMap(([url, { lasting }]) => (lasting.length > 0 ? [differsIn(url, lasting)] : []))
      .join('; ');
    if (detail === '') return null;
    const risksRevocation = this.withOtherPolicy.length > 0;
    return { status: 'warning', reason: 'replicas differ', detail: `${detail}. ${WHY_IT_MATTERS}`, risksRevocation };
  }

  /**
   * Lists the reasons why a backup of `roots` may not protect the fleet, as of the last `look`: a replica serves a root
   * that the backup lacks, or a reachable replica has other holders or another threshold than `policy`.
   */
  backupProblems(roots: readonly PublicRoots[], policy: BackupPolicy): string[] {
    const problems: string[] = [];
    for (const [url, { state, isUnreachable }] of this.#seen) {
      if (state === null || !isReplica(roots, state)) continue;
      const lacked = lackedEpoch(roots, state);
      const hasOtherHolders = state.holders !== '' && state.holders !== canonicalText(policy);
      if (lacked !== null) problems.push(describeLackedRoot(url, lacked));
      else if (hasOtherHolders && !isUnreachable) problems.push(describeOtherHolders(url));
    }
    return problems;
  }

  metrics(): readonly Metric[] {
    const byPeer = (name: string, help: string, value: (seen: Seen, peer: Peer) => number): Metric => ({
      name,
      help,
      type: name.endsWith('_total') ? 'counter' : 'gauge',
      samples: this.#options.peers.map((peer) => ({
        labels: { peer: peer.link.url },
        value: value(this.#lastComparisonWith(peer), peer),
      })),
    });
    return [
      byPeer(
        'dstack_kms_peer_differences',
        'Lasting differences from another replica: the policy, the held roots and each shared setting. Also 0 if that replica was not compared: see dstack_kms_peer_compared.',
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

  /**
   * Returns the last comparison with a peer. It is marked as incomplete if the separate exchange of app epochs has
   * found that the URL leads to this KMS, or if that exchange is not working.
   */
  #lastComparisonWith({ link, isUnreachable, state }: Peer): Seen {
    const seen = this.#seen.get(link.url) ?? UNSEEN;
    if (state === 'self') return { ...seen, notCompared: 'it has led to this KMS itself' };
    return isUnreachable && seen.notCompared === '' ? { ...seen, notCompared: 'it exchanges no epochs' } : seen;
  }

  /**
   * Compares a peer's response with this KMS and keeps the result, unless a later look has ended first. A difference is
   * logged when it has lasted for `LASTING_MS`.
   * @param turn the number of the look that got this response
   * @param state null if the peer gave no answer
   */
  #keepComparison(url: string, turn: number, own: OwnState, state: PeerState | null): void {
    const before = this.#seen.get(url) ?? UNSEEN;
    if (before.turn > turn) return;
    if (state === null) {
      this.#seen.set(url, { ...before, ...UNREACHABLE, turn });
      return;
    }
    const now = this.#options.now();
    const comparison = compareWithPeer(own, state);
    const since = new Map(comparison.differences.map((what) => [what, before.since.get(what) ?? now]));
    const lasting = [...since].filter(([, first]) => now - first >= LASTING_MS).map(([what]) => what);
    if (lasting.some((what) => !before.lasting.includes(what)))
      this.#options.log.warn({ peer: url }, `${differsIn(url, lasting)}. ${WHY_IT_MATTERS}`);
    this.#seen.set(url, { ...comparison, turn, state, isUnreachable: false, since, lasting });
  }
}

const WHY_IT_MATTERS = diagnosed('A caller can choose the least strict replica', 'PEER_DIFFERS');

function differsIn(url: string, differences: readonly string[]): string {
  return `${url} differs from this KMS in ${differences.join(', ')}`;
}

function describeLackedRoot(url: string, epoch: number): string {
  return `${url} serves root epoch ${epoch}, whose root this backup lacks: back up a replica that has it`;
}

function describeOtherHolders(url: string): string {
  return diagnosed(`${url} has other holders or another threshold in core.backup`, 'PEER_OTHER_HOLDERS');
}
