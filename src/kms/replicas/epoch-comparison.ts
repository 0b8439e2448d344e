import type { Log } from '../../lib/log/log.js';
import { MAX_ROOT_LINKS } from '../../lib/x509/root-links.js';
import type { CurrentRoot, EpochSource, KeyEpochs } from '../app-authorizer.js';
import { bindingPart, differ, isAhead } from '../epochs/rollbacks.js';
import type { AppRecord, ServedEpochs } from '../epochs/served-epochs.js';
import type { Keyring } from '../keyring.js';
import type { EpochFinding } from '../reports/epoch-report.js';
import {
  describeDisagreement,
  describeMissingRoot,
  describeRefusals,
  describeUncompared,
  describeUnconfirmedLeak,
  describeUnlistedLeaks,
  type UncomparedCause,
} from './disagreement-advice.js';
import {
  appIdOf,
  compareApp,
  compareRoots,
  type Disagreement,
  isProblem,
  type RootComparison,
  sharesRootKey,
  usesNextEpoch,
} from './disagreements.js';
import type { EpochExchange } from './epoch-exchange.js';
import type { Peer } from './peer.js';
import { readPeerState } from './peer-state.js';
import { describeOldPeer, oldPeerObstacle } from './peers-before-0-4.js';

/** One peer is asked about this many applications in one round. */
const APPS_PER_ROUND = 8;

export interface EpochComparisonOptions {
  readonly exchange: Pick<EpochExchange, 'peers' | 'unlisted' | 'questions' | 'mayHideLeaks'>;
  readonly served: ServedEpochs;
  readonly policyKind: EpochSource['kind'];
  readonly keyring: () => Keyring;
  /** The applications that this KMS knows; see `AppFollower`. */
  readonly apps: { readonly appIds: readonly string[]; isInPolicy(appId: string): boolean };
  /** The epochs that this KMS would give the application at its usual address. */
  readonly epochsOf: (appId: string) => Promise<KeyEpochs & AppRecord>;
  readonly log: Log;
}

/** What one round of comparisons fixes at its start. */
interface Round {
  readonly keyring: Keyring;
  /** The application that an administrator has named, if any. It is always compared. */
  readonly namedApps: readonly string[];
  /** True to ask also about applications whose records are equal. */
  readonly isThorough: boolean;
  /** The number of the round in which each application was last compared. */
  readonly lastCompared: ReadonlyMap<string, number>;
}

/** What one round has found out about one peer. */
interface PeerResult {
  readonly url: string;
  readonly disagreements: readonly Disagreement[];
  /** null if the comparison was complete. */
  readonly uncompared: UncomparedCause | null;
}

interface Finding {
  readonly url: string;
  readonly disagreement: Disagreement;
}

/** The result of the newest round that has ended. It holds only while `rootEpoch` is the current one. */
interface LastResult {
  readonly round: number;
  readonly rootEpoch: number;
  readonly findings: readonly Finding[];
  /** Those of the findings that are problems, in words. */
  readonly problems: readonly EpochFinding[];
}

/**
 * Finds replicas that serve other epochs than this one. Another root is never more than a warning, because whoever has
 * a leaked root could otherwise take every replica out of service.
 */
export class EpochComparison {
  readonly #options: EpochComparisonOptions;
  /** The number of the round in which each application was last compared. */
  readonly #lastCompared = new Map<string, number>();
  /** The chain hashes of the roots that each peer holds, by URL. Peers that gave no answer are missing. */
  readonly #heldByPeer = new Map<string, readonly string[]>();
  #roundNumber = 0;
  #uncompared: readonly EpochFinding[] = [];
  #last: LastResult = { round: 0, rootEpoch: 0, findings: [], problems: [] };

  constructor(options: EpochComparisonOptions) {
    this.#options = options;
  }

  /** The problems that the last round has found. */
  get findings(): readonly EpochFinding[] {
    return this.#isUpToDate ? this.#last.problems : [];
  }

  get problems(): readonly string[] {
    return this.findings.map(({ text }) => text);
  }

  /** The disagreements about one application. After its leak, each other peer that has not confirmed it is a problem too. */
  problemsOf(appId: string): readonly string[] {
    const { exchange, served } = this.#options;
    const found = this.#currentFindings.filter(({ disagreement }) => appIdOf(disagreement) === appId);
    const problems = found.map(({ url, disagreement }) => describeDisagreement(url, disagreement));
    const leak = served.leaks.get(appId);
    if (leak === undefined) return problems;
    for (const peer of exchange.peers) {
      const isReported = found.some(({ url }) => url === peer.link.url);
      if (!isReported && !this.#hasConfirmedLeak(peer, appId, leak.appEpoch))
        problems.push(describeUnconfirmedLeak(peer.link.url));
    }
    return problems;
  }

  /** The peers whose epochs stayed unknown in the last round, and those that may know of more leaks. */
  get uncompared(): readonly EpochFinding[] {
    const { exchange } = this.#options;
    const withUnlistedLeaks = exchange.peers
      .filter((peer) => exchange.mayHideLeaks(peer))
      .map(({ link }): EpochFinding => ({ code: 'NOT_CHECKED', text: describeUnlistedLeaks(link.url) }));
    return [...this.#uncompared, ...withUnlistedLeaks];
  }

  /** Says which peer has a root for the next epoch already, so that no second one may be made. null if none has. */
  get nextEpochInUse(): string | null {
    const found = this.#currentFindings.find(({ disagreement }) => usesNextEpoch(disagreement));
    return found === undefined ? null : describeDisagreement(found.url, found.disagreement);
  }

  /** The peers that cannot follow the roots in `registry` are problems. Those of which that is unknown are notes. */
  unprepared(registry: CurrentRoot): { readonly problems: EpochFinding[]; readonly notes: string[] } {
    const keyring = this.#options.keyring();
    const next = keyring.newestRegistered(registry);
    const problems: EpochFinding[] = [];
    const notes: string[] = [];
    for (const [url, held] of this.#heldByPeer) {
      const isBefore04 = held.length === 0;
      if (isBefore04) {
        const obstacle = oldPeerObstacle(keyring, registry);
        if (obstacle === 'next root unknown') notes.push(describeOldPeer(url, obstacle, next));
        else if (obstacle !== null)
          problems.push({ code: 'PEER', peer: url, text: describeOldPeer(url, obstacle, next) });
      } else if (next > keyring.currentEpoch && held[next] !== keyring.hashAt(next)) {
        problems.push({ code: 'PEER', peer: url, text: describeMissingRoot(url, next) });
      }
    }
    return { problems, notes };
  }

  /** Runs a round for an administrator, who may name an application. Never rejects. */
  look(appId?: string): Promise<void> {
    // After a rotation, applications may stay on earlier roots. Records do not show that, so the peers must be asked.
    const isThorough = this.#options.keyring().currentEpoch > 0;
    return this.#compareAll(isThorough, appId === undefined ? [] : [appId]);
  }

  /** Runs a round in the background. Never rejects. */
  round(): Promise<void> {
    return this.#compareAll(false, []);
  }

  get #isUpToDate(): boolean {
    return this.#last.rootEpoch === this.#options.keyring().currentEpoch;
  }

  get #currentFindings(): readonly Finding[] {
    return this.#isUpToDate ? this.#last.findings : [];
  }

  /** A peer confirms a leak by showing the same last leaked epoch in an exchange, and answering the last round in full. */
  #hasConfirmedLeak({ link, state, records }: Peer, appId: string, lastLeakedEpoch: number): boolean {
    const showsLeak = state === 'current' && records.get(appId)?.leak?.appEpoch === lastLeakedEpoch;
    return showsLeak && !this.#uncompared.some(({ peer }) => peer === link.url);
  }

  async #compareAll(isThorough: boolean, namedApps: readonly string[]): Promise<void> {
    const { exchange } = this.#options;
    const number = ++this.#roundNumber;
    const keyring = this.#options.keyring();
    const round: Round = { keyring, namedApps, isThorough, lastCompared: new Map(this.#lastCompared) };
    const results = await Promise.all(exchange.peers.map((peer) => this.#comparePeer(peer, round)));
    for (const peer of exchange.unlisted) {
      const disagreements = this.#refusalsBecauseOf(peer, namedApps, false);
      results.push({ url: peer.link.url, disagreements, uncompared: null });
    }
    const isOvertaken = number < this.#last.round;
    if (!isOvertaken) this.#publish(number, keyring.currentEpoch, results);
  }

  /** Keeps the results of a round, and logs the problems that are new. */
  #publish(round: number, rootEpoch: number, results: readonly PeerResult[]): void {
    const known = this.problems;
    this.#uncompared = results.flatMap(({ url, uncompared }) =>
      uncompared === null ? [] : { code: 'NOT_CHECKED', peer: url, text: describeUncompared(url, uncompared) },
    );
    const findings = results.flatMap(({ url, disagreements }) =>
      disagreements.map((disagreement) => ({ url, disagreement })),
    );
    this.#last = { round, rootEpoch, findings, problems: results.flatMap(problemsIn) };
    for (const text of this.problems) if (!known.includes(text)) this.#options.log.warn({}, text);
  }

  /** Compares the roots, then some applications, and last names the refusals that the peer's earlier records cause. */
  async #comparePeer(peer: Peer, round: Round): Promise<PeerResult> {
    const { url } = peer.link;
    const roots = await this.#compareRoots(peer, round.keyring).catch(() => {
      this.#heldByPeer.delete(url);
      return null;
    });
    const disagreements = roots?.disagreement ? [roots.disagreement] : [];
    const appIds = roots?.servesSameRoot ? [...new Set([...round.namedApps, ...this.#nextApps(peer, round)])] : [];
    const apps = await this.#compareApps(peer, appIds, round.namedApps);
    disagreements.push(...apps.disagreements);
    const uncompared = this.#whyUncompared(peer, roots !== null && apps.isComplete);
    if (apps.disagreements.length === 0)
      disagreements.push(...this.#refusalsBecauseOf(peer, round.namedApps, uncompared === null));
    return { url, disagreements, uncompared };
  }

  #whyUncompared(peer: Peer, hasAnswered: boolean): UncomparedCause | null {
    const isMissing = peer.isMissingAmong(this.#options.exchange.peers);
    if (hasAnswered && !isMissing) return null;
    if (peer.state === 'self') return 'leads to this KMS';
    return peer.state === 'current' && isMissing ? 'leads to another peer' : 'no answer';
  }

  async #compareRoots(peer: Peer, keyring: Keyring): Promise<RootComparison> {
    const { url } = peer.link;
    let state = readPeerState(await peer.describe());
    // A KMS with another first root is no replica. `ReplicaWatch` reports it.
    if (!sharesRootKey(keyring, state, 0)) {
      this.#heldByPeer.delete(url);
      return { servesSameRoot: false, disagreement: null };
    }
    let links: readonly string[] | null = [];
    if (state.roots.length - 1 !== keyring.currentEpoch) {
      // This call also makes an idle peer ask its policy, and activate a root that has just become current.
      links = await peer.link.call('GetTempCaCert', {}).then(
        (response) => response.strings('root_links', MAX_ROOT_LINKS, 'optional'),
        () => null,
      );
      state = readPeerState(await peer.describe());
    }
    this.#heldByPeer.set(url, state.held);
    return compareRoots(keyring, state, links);
  }

  /** Chooses the applications that a peer is asked about in this round, the most urgent first. */
  #nextApps(peer: Peer, { isThorough, lastCompared }: Round): readonly string[] {
    if (peer.state === 'unasked') return [];
    const { apps, served } = this.#options;
    const longestAgoFirst = (appIds: readonly string[]): string[] =>
      appIds.toSorted((a, b) => (lastCompared.get(a) ?? 0) - (lastCompared.get(b) ?? 0));
    const reportedLastTime = this.#last.findings
      .flatMap(({ disagreement }) => appIdOf(disagreement) ?? [])
      .filter((appId) => apps.isInPolicy(appId));
    const onRecord = peer.state === 'current' ? [...served.journal, ...peer.records.keys()] : [];
    const differing = onRecord.filter((appId) => this.#recordsDiffer(peer, appId) && apps.isInPolicy(appId));
    // An older peer exchanges no records, so all applications take turns.
    const others = peer.state === 'older' || isThorough ? apps.appIds : [];
    const chosen = new Set([...reportedLastTime, ...longestAgoFirst(differing), ...longestAgoFirst(others)]);
    return [...chosen].slice(0, APPS_PER_ROUND);
  }

  /** A question without an answer is harmless if the exchange shows equal records, and nobody has named the application. */
  async #compareApps(
    peer: Peer,
    appIds: readonly string[],
    namedApps: readonly string[],
  ): Promise<{ readonly disagreements: readonly Disagreement[]; readonly isComplete: boolean }> {
    let isComplete = true;
    const compare = (appId: string): Promise<Disagreement | null> =>
      this.#compareApp(peer, appId).catch(() => {
        const isNeeded = peer.state !== 'current' || namedApps.includes(appId) || this.#recordsDiffer(peer, appId);
        if (isNeeded) isComplete = false;
        return null;
      });
    const found = await Promise.all(appIds.map(compare));
    return { disagreements: found.filter((disagreement) => disagreement !== null), isComplete };
  }

  /** Both sides ask their policy for this, so a record that merely lags behind is no disagreement. */
  async #compareApp(peer: Peer, appId: string): Promise<Disagreement | null> {
    const { exchange, epochsOf } = this.#options;
    this.#lastCompared.set(appId, this.#roundNumber);
    const [theirs, own] = await Promise.all([exchange.questions.ask(peer, appId, 0), epochsOf(appId)]);
    // The question may just have made the peer record a leak. A report needs the versions of that leak.
    if (peer.state !== 'unasked' && differ(theirs, peer.records.get(appId)))
      await (peer.state === 'older' ? exchange.questions.olderPeers.update(peer, appId) : peer.hurry());
    return compareApp(appId, theirs, own);
  }

  /**
   * The applications that this KMS refuses because of what the peer has shown earlier.
   * @param wasCompared true leaves out those for which a rollback at the peer would reach this KMS
   */
  #refusalsBecauseOf(peer: Peer, namedApps: readonly string[], wasCompared: boolean): readonly Disagreement[] {
    const { served, apps, policyKind } = this.#options;
    const isRefused = (appId: string): boolean => {
      if (!apps.isInPolicy(appId) || (wasCompared && peer.canTakeBack(appId))) return false;
      const shown = peer.records.get(appId) ?? { appEpoch: 0 };
      return isAhead(bindingPart(shown, policyKind), served.recordOf(appId));
    };
    const refused = [...new Set([...namedApps, ...peer.records.keys()])].filter(isRefused);
    return refused
      .slice(0, APPS_PER_ROUND)
      .map((appId) => ({ kind: 'refused for peer', appId, total: refused.length }));
  }

  #recordsDiffer({ records }: Peer, appId: string): boolean {
    return differ(this.#options.served.recordOf(appId), records.get(appId));
  }
}

/** Words the problems with one peer. All refusals because of that peer have one cause, so they are one problem. */
function problemsIn({ url, disagreements }: PeerResult): readonly EpochFinding[] {
  const refusals = disagreements.filter((found) => found.kind === 'refused for peer');
  const others = disagreements.filter((found) => found.kind !== 'refused for peer' && isProblem(found));
  const texts = others.map((found) => describeDisagreement(url, found));
  const [first] = refusals;
  const appIds = refusals.map(({ appId }) => appId);
  if (first !== undefined) texts.push(describeRefusals(url, appIds, first.total));
  return texts.map((text) => ({ code: 'PEER', peer: url, text }));
}
