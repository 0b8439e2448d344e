// Compares the epochs of this KMS with those of its peers, in rounds. A replica's *record* of an application is the
// highest app epoch and the leak that it has stored. Peers show their records in the *exchange* (epoch-exchange.ts).
import type { Log } from '../../lib/log/log.ts';
import { MAX_ROOT_LINKS } from '../../lib/x509/root-links.ts';
import type { CurrentRoot, EpochSource, KeyEpochs } from '../authorization/app-authorizer.ts';
import { bindingPart, differ, isAhead } from '../epochs/rollbacks.ts';
import type { AppRecord } from '../keys/stored-epochs.ts';
import type { ServedEpochs } from '../epochs/served-epochs.ts';
import type { Keyring } from '../keys/keyring.ts';
import type { EpochFinding } from '../epochs/epoch-report.ts';
import {
  describeDisagreement,
  describeMissingRoot,
  describeRefusals,
  describeUncompared,
  describeUnconfirmedLeak,
  describeUnlistedLeaks,
  type UncomparedCause,
} from './disagreement-advice.ts';
import {
  appIdOf,
  compareApp,
  compareRoots,
  type Disagreement,
  isProblem,
  type RootComparison,
  sharesRootKey,
  usesNextEpoch,
} from './disagreements.ts';
import type { EpochExchange } from './epoch-exchange.ts';
import type { Peer } from './peer.ts';
import { readPeerState } from './peer-state.ts';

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
  readonly #heldHashesByPeer = new Map<string, readonly string[]>();
  #roundNumber = 0;
  #uncompared: readonly EpochFinding[] = [];
  #lastResult: LastResult = { round: 0, rootEpoch: 0, findings: [], problems: [] };

  constructor(options: EpochComparisonOptions) {
    this.#options = options;
  }

  /** The problems that the last round has found. */
  get findings(): readonly EpochFinding[] {
    return this.#isLastResultOfCurrentRoot ? this.#lastResult.problems : [];
  }

  get problems(): readonly string[] {
    return this.findings.map(({ text }) => text);
  }

  /**
   * Describes the last round's disagreements about one application. If the application has a leak on record, each
   * remaining peer that has not confirmed the leak is a problem too.
   */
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

  /**
   * Describes a peer that serves or has served the next root epoch, for which no second root may be made. Returns null
   * if the last round has found no such peer.
   */
  get nextEpochInUse(): string | null {
    const found = this.#currentFindings.find(({ disagreement }) => usesNextEpoch(disagreement));
    return found === undefined ? null : describeDisagreement(found.url, found.disagreement);
  }

  /** Finds the peers that lack the next root that the policy registers, and so could not follow its activation. */
  unprepared(registry: CurrentRoot): EpochFinding[] {
    const keyring = this.#options.keyring();
    const next = keyring.newestRegistered(registry);
    if (next <= keyring.currentEpoch) return [];
    return [...this.#heldHashesByPeer]
      .filter(([, heldHashes]) => heldHashes[next] !== keyring.hashAt(next))
      .map(([url]) => ({ code: 'PEER', peer: url, text: describeMissingRoot(url, next) }));
  }

  /** Runs a round for an administrator, who may name an application. Never rejects. */
  look(appId?: string): Promise<void> {
    // After a rotation, an application may stay on an earlier root. The exchanged records name no root, so the peers
    // are then also asked about applications whose records are equal.
    const isThorough = this.#options.keyring().currentEpoch > 0;
    return this.#compareAll(isThorough, appId === undefined ? [] : [appId]);
  }

  /** Runs a round in the background. Never rejects. */
  round(): Promise<void> {
    return this.#compareAll(false, []);
  }

  get #isLastResultOfCurrentRoot(): boolean {
    return this.#lastResult.rootEpoch === this.#options.keyring().currentEpoch;
  }

  get #currentFindings(): readonly Finding[] {
    return this.#isLastResultOfCurrentRoot ? this.#lastResult.findings : [];
  }

  /**
   * True if the peer's last exchange has succeeded, its record has the same last leaked epoch as this KMS's, and the
   * last round has compared it in full.
   */
  #hasConfirmedLeak({ link, state, records }: Peer, appId: string, lastLeakedEpoch: number): boolean {
    const showsLeak = state === 'current' && records.get(appId)?.leak?.appEpoch === lastLeakedEpoch;
    return showsLeak && !this.#uncompared.some(({ peer }) => peer === link.url);
  }

  /**
   * Runs one round with all peers, and keeps its results unless a later round has ended first. A replica that is no
   * longer in `core.audit.peers` is not called, but the refusals that its stored records cause are reported.
   */
  async #compareAll(isThorough: boolean, namedApps: readonly string[]): Promise<void> {
    const { exchange } = this.#options;
    const roundNumber = ++this.#roundNumber;
    const keyring = this.#options.keyring();
    const round: Round = { keyring, namedApps, isThorough, lastCompared: new Map(this.#lastCompared) };
    const results = await Promise.all(exchange.peers.map((peer) => this.#comparePeer(peer, round)));
    for (const peer of exchange.unlisted) {
      const disagreements = this.#refusalsBecauseOf(peer, namedApps, false);
      results.push({ url: peer.link.url, disagreements, uncompared: null });
    }
    const isOvertaken = roundNumber < this.#lastResult.round;
    if (!isOvertaken) this.#keepResults(roundNumber, keyring.currentEpoch, results);
  }

  /** Keeps the results of a round, and logs the problems that are new. */
  #keepResults(round: number, rootEpoch: number, results: readonly PeerResult[]): void {
    const alreadyLogged = this.problems;
    this.#uncompared = results.flatMap(({ url, uncompared }) =>
      uncompared === null ? [] : { code: 'NOT_CHECKED', peer: url, text: describeUncompared(url, uncompared) },
    );
    const findings = results.flatMap(({ url, disagreements }) =>
      disagreements.map((disagreement) => ({ url, disagreement })),
    );
    this.#lastResult = { round, rootEpoch, findings, problems: results.flatMap(problemsIn) };
    for (const text of this.problems) if (!alreadyLogged.includes(text)) this.#options.log.warn({}, text);
  }

  /**
   * Compares the roots of one peer and, if it serves the same root, a few applications. If no application differs, the
   * result names the applications that this KMS refuses because of records that the peer has shown earlier.
   */
  async #comparePeer(peer: Peer, round: Round): Promise<PeerResult> {
    const { url } = peer.link;
    const roots = await this.#compareRoots(peer, round.keyring).catch(() => {
      this.#heldHashesByPeer.delete(url);
      return null;
    });
    const disagreements = roots?.disagreement ? [roots.disagreement] : [];
    const appIds = roots?.servesSameRoot
      ? [...new Set([...round.namedApps, ...this.#chooseAppsToAsk(peer, round)])]
      : [];
    const apps = await this.#compareApps(peer, appIds, round.namedApps);
    disagreements.push(...apps.disagreements);
    const uncompared = this.#whyUncompared(peer, roots !== null && apps.isComplete);
    if (apps.disagreements.length === 0)
      disagreements.push(...this.#refusalsBecauseOf(peer, round.namedApps, uncompared === null));
    return { url, disagreements, uncompared };
  }

  /**
   * Says why the comparison with a peer was incomplete. Returns null if the peer has answered all that was needed, and
   * its URL leads to a replica that no other URL leads to.
   */
  #whyUncompared(peer: Peer, hasAnswered: boolean): UncomparedCause | null {
    const isMissing = peer.isMissingAmong(this.#options.exchange.peers);
    if (hasAnswered && !isMissing) return null;
    if (peer.state === 'self') return 'leads to this KMS';
    return peer.state === 'current' && isMissing ? 'leads to another peer' : 'no answer';
  }

  /**
   * Asks a peer for its roots, notes which ones it holds, and compares them with those of this KMS. If the peer serves
   * another root epoch, its link certificates are fetched, and it is then asked for its roots again.
   */
  async #compareRoots(peer: Peer, keyring: Keyring): Promise<RootComparison> {
    const { url } = peer.link;
    let state = readPeerState(await peer.describe());
    // A KMS with another first root is no replica. `ReplicaWatch` reports it.
    if (!sharesRootKey(keyring, state, 0)) {
      this.#heldHashesByPeer.delete(url);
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
    this.#heldHashesByPeer.set(url, state.held);
    return compareRoots(keyring, state, links);
  }

  /**
   * Chooses the few applications that a peer is asked about in this round. First come those that the last round has
   * reported, then those whose records differ, and then, in a thorough round, all others.
   */
  #chooseAppsToAsk(peer: Peer, { isThorough, lastCompared }: Round): readonly string[] {
    if (peer.state === 'unasked') return [];
    const { apps, served } = this.#options;
    const longestAgoFirst = (appIds: readonly string[]): string[] =>
      appIds.toSorted((a, b) => (lastCompared.get(a) ?? 0) - (lastCompared.get(b) ?? 0));
    const reportedLastTime = this.#lastResult.findings
      .flatMap(({ disagreement }) => appIdOf(disagreement) ?? [])
      .filter((appId) => apps.isInPolicy(appId));
    const exchangedApps = peer.state === 'current' ? [...served.journal, ...peer.records.keys()] : [];
    const differing = exchangedApps.filter((appId) => this.#recordsDiffer(peer, appId) && apps.isInPolicy(appId));
    const others = isThorough ? apps.appIds : [];
    const chosen = new Set([...reportedLastTime, ...longestAgoFirst(differing), ...longestAgoFirst(others)]);
    return [...chosen].slice(0, APPS_PER_ROUND);
  }

  /**
   * Asks a peer about each of `appIds`. A failed question makes the result incomplete, unless the exchange is working
   * and shows equal records for that application, and the administrator has not named it.
   */
  async #compareApps(
    peer: Peer,
    appIds: readonly string[],
    namedApps: readonly string[],
  ): Promise<{ readonly disagreements: readonly Disagreement[]; readonly isComplete: boolean }> {
    let isComplete = true;
    const compare = (appId: string): Promise<Disagreement | null> =>
      this.#compareApp(peer, appId).catch(() => {
        const isAnswerNeeded =
          peer.state !== 'current' || namedApps.includes(appId) || this.#recordsDiffer(peer, appId);
        if (isAnswerNeeded) isComplete = false;
        return null;
      });
    const found = await Promise.all(appIds.map(compare));
    return { disagreements: found.filter((disagreement) => disagreement !== null), isComplete };
  }

  /**
   * Compares the epochs that the peer and this KMS would give one application now. Each side asks its own policy first,
   * so a record that has merely not been updated yet causes no disagreement.
   */
  async #compareApp(peer: Peer, appId: string): Promise<Disagreement | null> {
    const { exchange, epochsOf } = this.#options;
    this.#lastCompared.set(appId, this.#roundNumber);
    const [theirs, own] = await Promise.all([exchange.questions.ask(peer, appId), epochsOf(appId)]);
    // The question may just have made the peer record a leak. This KMS then updates its copy of the peer's record,
    // because a report needs the versions that the leak blocks.
    if (peer.state !== 'unasked' && differ(theirs, peer.records.get(appId))) await peer.hurry();
    return compareApp(appId, theirs, own);
  }

  /**
   * Lists the first few applications that this KMS refuses because the peer has shown a record that is ahead of its
   * own.
   * @param wasCompared true if this round has compared the peer in full. An application is then left out if a rollback
   *   that is confirmed at the peer would also end the refusal here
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

/** Puts the problems with one peer into words. All refusals because of that peer are reported as a single problem. */
function problemsIn({ url, disagreements }: PeerResult): readonly EpochFinding[] {
  const refusals = disagreements.filter((found) => found.kind === 'refused for peer');
  const others = disagreements.filter((found) => found.kind !== 'refused for peer' && isProblem(found));
  const texts = others.map((found) => describeDisagreement(url, found));
  const [first] = refusals;
  const appIds = refusals.map(({ appId }) => appId);
  if (first !== undefined) texts.push(describeRefusals(url, appIds, first.total));
  return texts.map((text) => ({ code: 'PEER', peer: url, text }));
}
