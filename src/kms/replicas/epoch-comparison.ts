import { once } from 'node:events';
import { BoundedMap } from '../../lib/async/bounded-map.js';
import { oneAtATime } from '../../lib/async/one-at-a-time.js';
import type { Timing } from '../../lib/async/timing.js';
import { equalBytes } from '../../lib/encoding/bytes.js';
import { hex } from '../../lib/encoding/hex.js';
import type { KmsMethod, RequestOf, ResponseOf } from '../../client/messages.js';
import type { EpochWitnesses, Testimony } from '../epochs/epoch-guard.js';
import type { EpochFinding } from '../reports/epoch-report.js';
import type { CurrentRoot, KeyEpochs } from '../app-authorizer.js';
import type { Keyring } from '../keyring.js';
import type { Log } from '../../lib/log/log.js';
import { followRootLinks, MAX_ROOT_LINKS } from '../../lib/x509/root-links.js';
import { verifySealingKey } from '../../client/sealing-key.js';
import { joinedLeaks, readLeakNotice } from '../epochs/app-leak.js';
import { differenceOf, isTakenBack, NEWEST_POLICY, type Shown } from './peer-testimony.js';

/** Milliseconds for all requests to one peer. An administrator may be waiting. */
const PATIENCE_MS = 5_000;
/** Milliseconds for which a release waits for the peers. */
const RELEASE_PATIENCE_MS = 1_000;
/** Applications that are compared in one round. */
const APPS_PER_ROUND = 8;
const MAX_ROOTS = 1000;
const K256_KEY = /^[0-9a-f]{66}$/;

export interface PeerEpochsOptions {
  /** URLs of KMSs. */
  readonly peers: readonly string[];
  /**
   * Makes a public call. The connection proves nothing, unless `isBound` demands that a KMS under that root proves the session.
   * @param askedRoot SPKI; by default the peer's current root
   */
  readonly ask: <Name extends KmsMethod>(
    url: string,
    method: Name,
    body: RequestOf<Name>,
    signal: AbortSignal,
    askedRoot?: Uint8Array,
    isBound?: boolean,
  ) => Promise<ResponseOf<Name>>;
  readonly keyring: () => Keyring;
  /** The applications to compare, in turn. */
  readonly appIds: () => Iterable<string>;
  /** As this KMS would answer at its usual address. */
  readonly epochsOf: (appId: string) => Promise<KeyEpochs & Testimony>;
  /** Unix seconds. */
  readonly clock: () => number;
  readonly timing: Pick<Timing, 'now'>;
  readonly log: Log;
}

type Ask = <Name extends KmsMethod>(method: Name) => Promise<ResponseOf<Name>>;

interface Finding {
  readonly text: string;
  /** False for what is wrong only once this KMS makes a root. */
  readonly isProblem: boolean;
  /** True when the peer has served the epoch after the current one of this KMS. */
  readonly usesNextEpoch: boolean;
  readonly appId?: string;
}

const SAME_POLICY = 'give every replica the same policy, and confirm a rollback on each';
const FETCH = '`dstack kms epochs fetch <url of a replica that has it>`';

const disagreement = (text: string, advice: string, usesNextEpoch = false): Finding => ({
  text: `${text}: ${advice}`,
  isProblem: true,
  usesNextEpoch,
});

/**
 * Finds replicas that serve other epochs than this one. Another root is never more than a warning: whoever has a leaked
 * one could otherwise take every replica out of service.
 */
export class PeerEpochs implements EpochWitnesses {
  readonly #options: PeerEpochsOptions;
  readonly #stopped = new AbortController();
  readonly #alone = oneAtATime();
  /** The round in which each application was last found in agreement; -1 after a difference. */
  readonly #compared = new Map<string, number>();
  readonly #asked = new BoundedMap<{ at: number; done: Promise<void> }>({ capacity: 4096, maxKeyLength: 40 });
  /** By application and peer, the last testimony of an epoch above 0. A peer that fails takes nothing back. */
  readonly #shown = new Map<string, Map<string, Shown>>();
  /** The chain hashes of the roots of each peer that answered the last `look`; none from a KMS before 0.4. */
  readonly #held = new Map<string, readonly string[]>();
  #round = 0;
  #silent: readonly string[] = [];
  /** With the epoch of this KMS at the time. */
  #found: { readonly rootEpoch: number; readonly findings: readonly (Finding & { peer: string })[] } = {
    rootEpoch: 0,
    findings: [],
  };

  constructor(options: PeerEpochsOptions) {
    this.#options = options;
  }

  /** As of the last `look`. */
  get findings(): readonly EpochFinding[] {
    return this.#findings.flatMap(({ isProblem, peer, text }) => (isProblem ? { code: 'PEER', peer, text } : []));
  }

  get problems(): readonly string[] {
    return this.findings.map(({ text }) => text);
  }

  problemsOf(appId: string): readonly string[] {
    return this.#findings.flatMap((one) => (one.appId === appId ? one.text : []));
  }

  /** The peers that gave no response in the last `look`. */
  get silent(): readonly string[] {
    return this.#silent;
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
    for (const url of this.#options.peers) {
      const held = this.#held.get(url);
      if (held === undefined || this.#silent.includes(url)) continue;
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

  /** Asks every peer once. Never rejects: one that gives no response disagrees with nobody. */
  look(firstApp?: string): Promise<void> {
    return this.#alone(async () => {
      const { peers, log } = this.#options;
      if (peers.length === 0) return;
      const keyring = this.#options.keyring();
      const apps = [...new Set([...(firstApp === undefined ? [] : [firstApp]), ...this.#nextApps()])];
      const found = await Promise.all(peers.map((url) => this.#compare(url, keyring, apps).catch(() => null)));
      const known = this.problems;
      this.#silent = peers.filter((_, at) => found[at] === null);
      const findings = peers.flatMap((peer, at) => (found[at] ?? []).map((one) => ({ ...one, peer })));
      this.#found = { rootEpoch: keyring.currentEpoch, findings };
      for (const text of this.problems) if (!known.includes(text)) log.warn({}, text);
    });
  }

  async mention(appId: string): Promise<void> {
    await this.#askAbout(appId, this.#options.peers, PATIENCE_MS);
  }

  async testimony(appId: string, reuseMs: number): Promise<Testimony> {
    const at = this.#options.timing.now();
    let asked = this.#asked.get(appId);
    if (asked === undefined || at - asked.at >= reuseMs) {
      // A peer that is gone must not slow every release.
      const peers = this.#options.peers.filter((url) => reuseMs === 0 || !this.#silent.includes(url));
      asked = { at, done: this.#askAbout(appId, peers, RELEASE_PATIENCE_MS) };
      this.#asked.set(appId, asked);
    }
    await asked.done;
    return this.lastTestimony(appId);
  }

  lastTestimony(appId: string): Testimony {
    const shown = [...(this.#shown.get(appId)?.values() ?? [])];
    const [leak, ...more] = shown.flatMap((each) => each.leak ?? []);
    return {
      appEpoch: Math.max(0, ...shown.map(({ appEpoch }) => appEpoch)),
      leak: leak && joinedLeaks(leak, ...more),
    };
  }

  close(): void {
    this.#stopped.abort();
  }

  async #askAbout(appId: string, peers: readonly string[], patienceMs: number): Promise<void> {
    const signal = this.#within(patienceMs);
    const askOne = async (url: string): Promise<void> => {
      // This answer can refuse a key, so no retired root may give it.
      const { currentEpoch } = this.#options.keyring();
      let theirs = await this.#epochsAt(url, signal, appId, currentEpoch);
      // Anybody on the way can remove a notice, or replay a response of some minutes ago. The proof may outlast `signal`.
      if (isTakenBack(this.#shown.get(appId)?.get(url), theirs))
        theirs = await this.#epochsAt(url, this.#within(PATIENCE_MS), appId, currentEpoch, true);
      const shown = this.#shown.get(appId) ?? new Map<string, Shown>();
      if (theirs.appEpoch > 0 || shown.has(url)) this.#shown.set(appId, shown.set(url, theirs));
    };
    await Promise.race([Promise.allSettled(peers.map(askOne)), once(signal, 'abort')]);
  }

  #within(ms: number): AbortSignal {
    return AbortSignal.any([this.#stopped.signal, AbortSignal.timeout(ms)]);
  }

  /** The application's root signs both epochs with its public key. @param from the earliest root that counts */
  async #epochsAt(url: string, signal: AbortSignal, appId: string, from: number, isBound = false): Promise<Shown> {
    const { ask, keyring, clock } = this.#options;
    const { spki } = keyring().at(from).rootCaKey;
    const response = await ask(url, 'GetSealedEnvPubKey', { app_id: appId }, signal, spki, isBound);
    const rootEpoch = Math.max(
      from,
      response.has('root_epoch') ? response.integer('root_epoch', keyring().currentEpoch) : 0,
    );
    const request = { appId: Buffer.from(appId, 'hex'), legacy: false, now: clock() };
    const { epochs } = verifySealingKey(response, keyring().at(rootEpoch).k256.publicKey, request);
    const leak = response.has('leak_notice')
      ? readLeakNotice(response.hex('leak_notice', null), keyring().current, response.hex('signature', null))
      : undefined;
    return { rootEpoch, appEpoch: epochs?.appEpoch ?? 0, leak, signedAt: Number(response.value('timestamp')) };
  }

  get #findings(): readonly (Finding & { peer: string })[] {
    return this.#found.rootEpoch === this.#options.keyring().currentEpoch ? this.#found.findings : [];
  }

  /** Those that differed come first, then those that were never compared. */
  #nextApps(): readonly string[] {
    const last = (appId: string): number => this.#compared.get(appId) ?? 0;
    const apps = [...this.#options.appIds()].toSorted((a, b) => last(a) - last(b)).slice(0, APPS_PER_ROUND);
    this.#round++;
    for (const appId of apps) this.#compared.set(appId, this.#round);
    return apps;
  }

  async #compare(url: string, keyring: Keyring, apps: readonly string[]): Promise<readonly Finding[]> {
    const signal = this.#within(PATIENCE_MS);
    const ask: Ask = (method) => this.#options.ask(url, method, {}, signal);
    const { currentEpoch: own, current } = keyring;
    const isOwn = (roots: readonly string[], epoch: number): boolean =>
      roots[epoch] === hex(keyring.at(epoch).k256.publicKey);
    let { roots, later, held } = await rootsOf(ask);
    if (!isOwn(roots, 0)) {
      this.#held.delete(url);
      return [];
    }
    let links: readonly string[] | null = [];
    if (roots.length - 1 !== own) {
      // This call also makes an idle peer ask its policy, and activate a root that has just become current.
      links = await ask('GetTempCaCert').then(
        (response) => response.strings('root_links', MAX_ROOT_LINKS, 'optional'),
        () => null,
      );
      ({ roots, later, held } = await rootsOf(ask));
    }
    this.#held.set(url, held);
    const theirs = roots.length - 1;
    const common = Math.min(own, theirs);
    // The chain hash covers the CA keys too.
    if (!isOwn(roots, common) || (held[common] ?? keyring.hashAt(common)) !== keyring.hashAt(common))
      return [disagreement(`${url} has another root for epoch ${common} than this KMS`, policyAdvice(keyring))];
    if (theirs === own)
      return [...afterRollback(url, later[0], keyring), ...(await this.#compareApps(url, signal, apps))];
    // A peer whose policy has gone back refuses that call.
    const isAhead =
      links === null || !equalBytes(followRootLinks(current.rootCaKey.spki, links), current.rootCaKey.spki);
    // Link certificates reach only so far back.
    if (theirs > own && !isAhead && theirs - own <= MAX_ROOT_LINKS) return [];
    return [
      disagreement(
        `${url} serves root epoch ${theirs}, and this KMS epoch ${own}`,
        rootAdvice(keyring, roots, held),
        theirs > own,
      ),
    ];
  }

  async #compareApps(url: string, signal: AbortSignal, apps: readonly string[]): Promise<readonly Finding[]> {
    const problems: Finding[] = [];
    for (const appId of apps) {
      try {
        const theirs = await this.#epochsAt(url, signal, appId, 0);
        const difference = differenceOf(appId, theirs, await this.#options.epochsOf(appId));
        if (theirs.leak?.appEpoch !== this.#shown.get(appId)?.get(url)?.leak?.appEpoch)
          await this.#askAbout(appId, [url], RELEASE_PATIENCE_MS);
        if (difference === null) continue;
        this.#compared.set(appId, -1);
        problems.push({ ...disagreement(`${url} ${difference[0]}`, difference[1]), appId });
      } catch {
        // The peer is older than this call, or does not know the application.
      }
    }
    return problems;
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

/** The secp256k1 roots up to the current one, those after it that were served, and the chain hashes of all; hex. */
async function rootsOf(ask: Ask): Promise<Record<'roots' | 'later' | 'held', readonly string[]>> {
  const meta = await ask('GetMeta');
  const keys = (name: 'earlier_k256_pubkeys' | 'later_k256_pubkeys'): string[] =>
    meta.strings(name, MAX_ROOTS, 'optional').filter((key) => K256_KEY.test(key));
  return {
    roots: [...keys('earlier_k256_pubkeys'), meta.string('k256_pubkey')],
    later: keys('later_k256_pubkeys'),
    held: meta.strings('held_root_hashes', MAX_ROOTS, 'optional'),
  };
}
