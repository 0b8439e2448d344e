import { equalBytes } from '../../lib/encoding/bytes.js';
import { hex } from '../../lib/encoding/hex.js';
import type { Log } from '../../lib/log/log.js';
import { followRootLinks, MAX_ROOT_LINKS } from '../../lib/x509/root-links.js';
import type { CurrentRoot, EpochSource, KeyEpochs } from '../app-authorizer.js';
import { bindingPart, differ, isAhead } from '../epochs/rollbacks.js';
import type { AppRecord, ServedEpochs } from '../epochs/served-epochs.js';
import type { Keyring } from '../keyring.js';
import type { EpochFinding } from '../reports/epoch-report.js';
import type { EpochExchange } from './epoch-exchange.js';
import type { Peer } from './peer.js';
import { readPeerState } from './peer-state.js';

/** Applications that one peer is asked about in one round. */
const APPS_PER_ROUND = 8;

export interface EpochComparisonOptions {
  readonly exchange: Pick<EpochExchange, 'peers' | 'unlisted' | 'questions' | 'mayHideLeaks'>;
  readonly served: ServedEpochs;
  readonly policyKind: EpochSource['kind'];
  readonly keyring: () => Keyring;
  /** See `AppFollower`. */
  readonly apps: { readonly appIds: readonly string[]; isInPolicy(appId: string): boolean };
  /** As this KMS would answer at its usual address. */
  readonly epochsOf: (appId: string) => Promise<KeyEpochs & AppRecord>;
  readonly log: Log;
}

interface Finding {
  readonly text: string;
  /** False for what is wrong only once this KMS makes a root. */
  readonly isProblem: boolean;
  /** True when the peer has served the epoch after the current one of this KMS. */
  readonly usesNextEpoch: boolean;
  readonly appId?: string;
}

type PeerFindings = readonly (Finding & { peer: string })[];

const NEWEST_POLICY = 'give every replica the newest policy';
const SAME_POLICY = 'give every replica the same policy, and confirm a rollback on each';
const FETCH = '`dstack kms epochs fetch <url of a replica that has it>`';
const UNLISTED = 'may have another policy, whose leaks were not all compared: give every replica the same service.';
const UNCHECKED_LEAK =
  'has not confirmed the leak. It may still give out the leaked keys, and a version that only it has served may get the new ones here: allow no version from before the leak, and repeat this check when a separate replica of 0.5 or later answers there. If none will, remove that URL from core.audit.peers. A fleet cannot, so mark its leaks with `dstack fleet rotate`, which reads the logs of retired replicas';

function disagreement(text: string, advice: string, usesNextEpoch = false): Finding {
  return { text: `${text}: ${advice}`, isProblem: true, usesNextEpoch };
}

/**
 * Finds replicas that serve other epochs than this one. Another root is never more than a warning: whoever has a leaked
 * one could otherwise take every replica out of service.
 */
export class EpochComparison {
  readonly #options: EpochComparisonOptions;
  /** The round in which each application was last asked about. */
  readonly #compared = new Map<string, number>();
  /** The chain hashes of the roots of each peer that answered the last `look`; none from a KMS before 0.4. */
  readonly #held = new Map<string, readonly string[]>();
  #round = 0;
  #uncompared: readonly EpochFinding[] = [];
  /** With the epoch of this KMS at the time. */
  #found: { round: number; rootEpoch: number; findings: PeerFindings } = { round: 0, rootEpoch: 0, findings: [] };

  constructor(options: EpochComparisonOptions) {
    this.#options = options;
  }

  /** As of the last `look`. */
  get findings(): readonly EpochFinding[] {
    return this.#findings.flatMap(({ isProblem, peer, text }) => (isProblem ? { code: 'PEER', peer, text } : []));
  }

  get problems(): readonly string[] {
    return this.findings.map(({ text }) => text);
  }

  /** A leak counts as checked only if each peer has just shown its mark in an exchange. */
  problemsOf(appId: string): readonly string[] {
    const { exchange, served } = this.#options;
    const [found, leak] = [this.#findings.filter((one) => one.appId === appId), served.leaks.get(appId)];
    const unchecked = exchange.peers.flatMap(({ link: { url }, state, records }) => {
      if (leak === undefined || found.some(({ peer }) => peer === url)) return [];
      const hasMark = state === 'current' && records.get(appId)?.leak?.appEpoch === leak.appEpoch;
      return hasMark && this.#uncompared.every(({ peer }) => peer !== url) ? [] : `${url} ${UNCHECKED_LEAK}`;
    });
    return [...found.map(({ text }) => text), ...unchecked];
  }

  /** The peers whose epochs stayed unknown in the last `look`. */
  get uncompared(): readonly EpochFinding[] {
    const { exchange } = this.#options;
    const urls = exchange.peers.filter((peer) => exchange.mayHideLeaks(peer)).map(({ link }) => link.url);
    return this.#uncompared.concat(urls.map((url) => ({ code: 'NOT_CHECKED', text: `${url} ${UNLISTED}` })));
  }

  /** Why a new root would give the next epoch a second key; null if no peer says so. */
  get nextEpochInUse(): string | null {
    return this.#findings.find(({ usesNextEpoch }) => usesNextEpoch)?.text ?? null;
  }

  /** The peers that cannot follow `registry`, as of the last `look`, and those of which that is not known. */
  unprepared(registry: CurrentRoot): { readonly problems: EpochFinding[]; readonly notes: string[] } {
    const keyring = this.#options.keyring();
    const next = keyring.newestRegistered(registry);
    const isPending = next > keyring.currentEpoch;
    const [problems, notes]: [EpochFinding[], string[]] = [[], []];
    for (const [url, held] of this.#held) {
      const problem = (text: string): void => void problems.push({ code: 'PEER', peer: url, text });
      const older = `${url} is older than dstack-node 0.4`;
      if (held.length > 0) {
        if (isPending && held[next] !== keyring.hashAt(next))
          problem(
            `${url} lacks the registered root of epoch ${next}, and would stop at the activation: run ${FETCH} there`,
          );
      } else if (keyring.firstSafeEpoch() > 0)
        problem(`${older}, and gets no root that was made after a leak: upgrade it`);
      else if (registry.oldestRootEpoch !== undefined && !registry.isStayUnreadable)
        problem(`${older}, and cannot keep an application on its root: upgrade it`);
      else if (isPending)
        notes.push(`${older}, and does not say whether it holds root epoch ${next}: run \`dstack kms epochs\` there.`);
    }
    return { problems, notes };
  }

  /** Compares for an administrator, who may name an application. Never rejects. */
  look(firstApp?: string): Promise<void> {
    // No record has the root that an application stays on.
    const mayStay = this.#options.keyring().currentEpoch > 0;
    return this.#compareAll(mayStay, firstApp === undefined ? [] : [firstApp]);
  }

  /** Compares in the background. Never rejects. */
  round(): Promise<void> {
    return this.#compareAll(false, []);
  }

  async #compareAll(isThorough: boolean, first: readonly string[]): Promise<void> {
    const { exchange, log } = this.#options;
    const [round, keyring] = [++this.#round, this.#options.keyring()];
    const uncompared = new Map<Peer, EpochFinding>();
    const compared = new Map(this.#compared);
    const compare = async (peer: Peer): Promise<PeerFindings> => {
      const { url } = peer.link;
      const roots = await this.#compareRoots(peer, keyring).catch(() => void this.#held.delete(url));
      const appIds = roots?.isSame ? new Set([...first, ...this.#nextApps(peer, isThorough, compared)]) : [];
      const unanswered = (id: string) =>
        peer.state !== 'current' || id === first[0] || this.#differs(peer, id) ? null : [];
      const apps = await Promise.all([...appIds].map((id) => this.#compareApp(peer, id).catch(() => unanswered(id))));
      const found = [...(roots?.findings ?? []), ...apps.flatMap((one) => one ?? [])];
      if (roots === undefined || apps.includes(null) || peer.isMissingAmong(exchange.peers)) {
        const twin = peer.state === 'current' && peer.isMissingAmong(exchange.peers) ? ' of its own' : '';
        const text = `${url} ${peer.state === 'self' ? 'has led to this KMS itself' : `gave no answer${twin}`}, so its epochs were not compared with these.`;
        uncompared.set(peer, { code: 'NOT_CHECKED', peer: url, text });
      }
      if (found.every(({ appId }) => !appId)) found.push(...this.#lastRefusals(peer, first, uncompared.has(peer)));
      return found.map((one) => ({ ...one, peer: url }));
    };
    const findings = (await Promise.all(exchange.peers.map(compare))).flat();
    for (const peer of exchange.unlisted)
      findings.push(...this.#lastRefusals(peer, first).map((one) => ({ ...one, peer: peer.link.url })));
    if (round < this.#found.round) return;
    const known = this.problems;
    this.#uncompared = exchange.peers.flatMap((peer) => uncompared.get(peer) ?? []);
    this.#found = { round, rootEpoch: keyring.currentEpoch, findings };
    for (const text of this.problems) if (!known.includes(text)) log.warn({}, text);
  }

  get #findings(): PeerFindings {
    return this.#found.rootEpoch === this.#options.keyring().currentEpoch ? this.#found.findings : [];
  }

  /** The applications that differed, those whose records differ, and in turn those that the records cannot tell of. */
  #nextApps(peer: Peer, isThorough: boolean, compared: ReadonlyMap<string, number>): readonly string[] {
    if (peer.state === 'unasked') return [];
    const { apps, served } = this.#options;
    const differs = (appId: string): boolean => this.#differs(peer, appId) && apps.isInPolicy(appId);
    const inTurn = (ids: readonly string[]): string[] =>
      ids.toSorted((a, b) => (compared.get(a) ?? 0) - (compared.get(b) ?? 0));
    const ids = new Set([
      ...this.#found.findings.flatMap(({ appId }) => (appId !== undefined && apps.isInPolicy(appId) ? appId : [])),
      ...(peer.state === 'current' ? inTurn([...served.journal, ...peer.records.keys()].filter(differs)) : []),
      ...(peer.state === 'older' || isThorough ? inTurn(apps.appIds) : []),
    ]);
    return [...ids].slice(0, APPS_PER_ROUND);
  }

  /** Names the applications that this KMS refuses because of records that the peer no longer shows. */
  #lastRefusals(peer: Peer, first: readonly string[], isSilent = true): readonly Finding[] {
    const { link, records } = peer;
    const { served, apps, policyKind } = this.#options;
    const isRefused = (appId: string): boolean =>
      apps.isInPolicy(appId) &&
      (isSilent || !peer.canTakeBack(appId)) &&
      isAhead(bindingPart(records.get(appId) ?? { appEpoch: 0 }, policyKind), served.recordOf(appId));
    const advice = `${NEWEST_POLICY}. If you mean to go back, confirm that there, or here with \`dstack kms epochs rollback\` if that one is gone or has nothing to confirm`;
    const appIds = [...new Set([...first, ...records.keys()])].filter(isRefused);
    const count = appIds.length > APPS_PER_ROUND ? ` (one of ${appIds.length} such applications)` : '';
    return appIds.slice(0, APPS_PER_ROUND).map((appId) => {
      const text = `${link.url} has shown a later app epoch or a wider leak of ${appId}${count}, so this KMS refuses its earlier keys`;
      return { ...disagreement(text, advice), appId };
    });
  }

  #differs({ records }: Peer, appId: string): boolean {
    return differ(this.#options.served.recordOf(appId), records.get(appId));
  }

  async #compareRoots(peer: Peer, keyring: Keyring): Promise<{ findings: readonly Finding[]; isSame?: true }> {
    const { url } = peer.link;
    const { currentEpoch: own, current } = keyring;
    let state = readPeerState(await peer.describe());
    const isOwn = (epoch: number): boolean => state.roots[epoch] === hex(keyring.at(epoch).k256.publicKey);
    if (!isOwn(0)) {
      this.#held.delete(url);
      return { findings: [] };
    }
    let links: readonly string[] | null = [];
    if (state.roots.length - 1 !== own) {
      // This call also makes an idle peer ask its policy, and activate a root that has just become current.
      links = await peer.link.call('GetTempCaCert', {}).then(
        (response) => response.strings('root_links', MAX_ROOT_LINKS, 'optional'),
        () => null,
      );
      state = readPeerState(await peer.describe());
    }
    const { roots, held, rolledBack } = state;
    this.#held.set(url, held);
    const theirs = roots.length - 1;
    const common = Math.min(own, theirs);
    // The chain hash covers the CA keys too.
    if (!isOwn(common) || (held[common] ?? keyring.hashAt(common)) !== keyring.hashAt(common))
      return {
        findings: [disagreement(`${url} has another root for epoch ${common} than this KMS`, policyAdvice(keyring))],
      };
    if (theirs === own) return { findings: afterRollback(url, rolledBack, keyring), isSame: true };
    // A peer whose policy has gone back refuses that call.
    const leadsOn =
      links === null || !equalBytes(followRootLinks(current.rootCaKey.spki, links), current.rootCaKey.spki);
    // Link certificates reach only so far back.
    if (theirs > own && !leadsOn && theirs - own <= MAX_ROOT_LINKS) return { findings: [] };
    const text = `${url} serves root epoch ${theirs}, and this KMS epoch ${own}`;
    return { findings: [disagreement(text, rootAdvice(keyring, roots, held), theirs > own)] };
  }

  /** Both sides ask their policy for this, so a record that only lags behind is no finding. */
  async #compareApp(peer: Peer, appId: string): Promise<readonly Finding[]> {
    const { exchange, epochsOf } = this.#options;
    this.#compared.set(appId, this.#round);
    const [theirs, own] = await Promise.all([exchange.questions.ask(peer, appId, 0), epochsOf(appId)]);
    // The question may just have made the peer record a leak, whose versions a report needs.
    if (peer.state !== 'unasked' && differ(theirs, peer.records.get(appId)))
      await (peer.state === 'older' ? exchange.questions.update(peer, appId) : peer.hurry());
    const { url } = peer.link;
    const found = (text: string, advice: string): Finding[] => [{ ...disagreement(`${url} ${text}`, advice), appId }];
    const kind = own.appEpoch === theirs.appEpoch ? 'root' : 'app';
    const [there, here] = [theirs[`${kind}Epoch`], own[`${kind}Epoch`]];
    if (there !== here)
      return found(
        `serves ${kind} epoch ${there} of ${appId}, and this KMS epoch ${here}`,
        `${NEWEST_POLICY}, and if you mean to go back, confirm that on each`,
      );
    const [known, knownHere] = [theirs, own].map(({ leak }) =>
      leak ? `a leak up to app epoch ${leak.appEpoch}` : 'no leak',
    );
    if (known === knownHere) return [];
    return found(
      `knows of ${known} of ${appId}, and this KMS of ${knownHere}`,
      'give every replica a policy that marks the wider leak. Only after a false alarm, confirm the rollback on each',
    );
  }
}

/** After a leak, a rollback is the one thing not to do. */
function policyAdvice(keyring: Keyring): string {
  return keyring.firstSafeEpoch() > 0 ? NEWEST_POLICY : SAME_POLICY;
}

/** For a peer whose current root is the last of `roots`, and of another epoch than ours. */
function rootAdvice(keyring: Keyring, roots: readonly string[], held: readonly string[]): string {
  const later = Math.max(roots.length - 1, keyring.currentEpoch);
  const fetch = `${NEWEST_POLICY}, and run ${FETCH}`;
  if (later > keyring.currentEpoch) {
    const isHeld = keyring.epochs.some(({ k256 }) => hex(k256.publicKey) === roots[later]);
    return isHeld ? policyAdvice(keyring) : `this KMS lacks that root, so ${fetch} here`;
  }
  if (roots.length <= keyring.firstSafeEpoch(later) && held[later] !== keyring.hashAt(later))
    return `its root has leaked, so replace it. Only if the thief never had that machine, ${fetch} there`;
  if (held.length === 0) return `${fetch} there if it lacks the root`;
  return held[later] === keyring.hashAt(later) ? policyAdvice(keyring) : `it lacks this root, so ${fetch} there`;
}

/** @param served the root that the peer served as the next epoch before it went back, hex */
function afterRollback(url: string, served: string | undefined, { epochs, currentEpoch }: Keyring): readonly Finding[] {
  if (served === undefined) return [];
  const pending = epochs[currentEpoch + 1];
  const text = `${url} has served root ${served} as epoch ${currentEpoch + 1}: register that one, and fetch it`;
  return [{ text, isProblem: pending !== undefined && hex(pending.k256.publicKey) !== served, usesNextEpoch: true }];
}
