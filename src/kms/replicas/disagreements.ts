// The ways in which a peer's epochs can differ from those of this KMS. disagreement-advice.ts puts them into words.
// A root's chain hash covers both of its keys and all earlier roots. A link certificate is an earlier root's signature
// on a later root.
import { equalBytes } from '../../lib/encoding/bytes.ts';
import { hex } from '../../lib/encoding/hex.ts';
import { followRootLinks, MAX_ROOT_LINKS } from '../../lib/x509/root-links.ts';
import type { KeyEpochs } from '../authorization/app-authorizer.ts';
import type { AppRecord } from '../keys/stored-epochs.ts';
import type { Keyring } from '../keys/keyring.ts';
import type { PeerState } from './peer-state.ts';

/** The two sides hold different roots for one epoch. */
export interface OtherRoot {
  readonly kind: 'other root';
  readonly epoch: number;
  /** True if this KMS holds a root that was made after a leak. */
  readonly isAfterLeak: boolean;
}

/** The two sides share their earlier roots, but one of them has moved on to a later root. */
export interface OtherRootEpoch {
  readonly kind: 'other root epoch';
  readonly theirs: number;
  readonly own: number;
  readonly cause: 'policy' | 'root missing here' | 'root missing there' | 'leaked there';
  readonly isAfterLeak: boolean;
}

/** The peer has served a root for the next epoch, and has gone back since. */
export interface NextRootServed {
  readonly kind: 'next root served';
  readonly epoch: number;
  /** Its secp256k1 public key, hex. */
  readonly root: string;
  /** True if this KMS holds another root for that epoch. */
  readonly conflictsWithPending: boolean;
}

/** The two sides give one application the keys of different epochs. */
export interface OtherAppEpochs {
  readonly kind: 'other app epochs';
  readonly appId: string;
  readonly which: 'root' | 'app';
  readonly theirs: number;
  readonly own: number;
}

/** The two sides record different leaks of one application. Each number is the last leaked app epoch, if any. */
export interface OtherLeak {
  readonly kind: 'other leak';
  readonly appId: string;
  readonly theirs: number | undefined;
  readonly own: number | undefined;
}

/** This KMS refuses an application because of a record that the peer has shown earlier. */
export interface RefusedForPeer {
  readonly kind: 'refused for peer';
  readonly appId: string;
  /** How many applications are refused because of this peer. */
  readonly total: number;
}

export type Disagreement = OtherRoot | OtherRootEpoch | NextRootServed | OtherAppEpochs | OtherLeak | RefusedForPeer;

export interface RootComparison {
  /** Applications are compared only while both sides serve the same root. */
  readonly servesSameRoot: boolean;
  readonly disagreement: Disagreement | null;
}

export function appIdOf(disagreement: Disagreement): string | undefined {
  return 'appId' in disagreement ? disagreement.appId : undefined;
}

/**
 * Decides whether a disagreement is reported as a problem. All are, with one exception: a root that the peer served as
 * the next epoch before a rollback does no harm until this KMS holds another root for that epoch.
 */
export function isProblem(disagreement: Disagreement): boolean {
  return disagreement.kind !== 'next root served' || disagreement.conflictsWithPending;
}

/** True if the peer serves, or has served, the epoch after the current one of this KMS. */
export function usesNextEpoch(disagreement: Disagreement): boolean {
  if (disagreement.kind === 'other root epoch') return disagreement.theirs > disagreement.own;
  return disagreement.kind === 'next root served';
}

/** True if the peer's secp256k1 root key of `epoch` is that of this KMS. */
export function sharesRootKey(keyring: Keyring, peer: PeerState, epoch: number): boolean {
  return peer.roots[epoch] === hex(keyring.at(epoch).k256.publicKey);
}

/**
 * Compares the roots that a peer serves with those of this KMS: first the root of the latest epoch that both have
 * reached, and then the current epochs.
 * @param links the peer's link certificates, or null if it has refused to send them
 */
export function compareRoots(keyring: Keyring, peer: PeerState, links: readonly string[] | null): RootComparison {
  const own = keyring.currentEpoch;
  const theirs = peer.roots.length - 1;
  const commonEpoch = Math.min(own, theirs);
  const isAfterLeak = keyring.firstSafeEpoch() > 0;
  if (!sharesRootKey(keyring, peer, commonEpoch) || hasOtherChainHash(keyring, peer, commonEpoch))
    return { servesSameRoot: false, disagreement: { kind: 'other root', epoch: commonEpoch, isAfterLeak } };
  if (theirs === own) return { servesSameRoot: true, disagreement: nextRootServed(keyring, peer) };

  // A peer whose policy has gone back refuses to send its links. Such a refusal is therefore no reason to doubt it.
  const isLaterRootCredible = links === null || linksLeadToLaterRoot(keyring, links);
  // Anybody can claim a later epoch. The claim is ignored if link certificates could have proved it, and do not.
  if (theirs > own && !isLaterRootCredible && theirs - own <= MAX_ROOT_LINKS)
    return { servesSameRoot: false, disagreement: null };
  const cause = theirs > own ? whyThisKmsIsBehind(keyring, peer) : whyPeerIsBehind(keyring, peer);
  return { servesSameRoot: false, disagreement: { kind: 'other root epoch', theirs, own, cause, isAfterLeak } };
}

/**
 * Compares what a peer and this KMS say about one application. Returns the first difference in this order: the app
 * epoch, the root epoch, the last leaked epoch. Returns null if they agree.
 */
export function compareApp(
  appId: string,
  theirs: KeyEpochs & AppRecord,
  own: KeyEpochs & AppRecord,
): Disagreement | null {
  if (theirs.appEpoch !== own.appEpoch)
    return { kind: 'other app epochs', appId, which: 'app', theirs: theirs.appEpoch, own: own.appEpoch };
  if (theirs.rootEpoch !== own.rootEpoch)
    return { kind: 'other app epochs', appId, which: 'root', theirs: theirs.rootEpoch, own: own.rootEpoch };
  if (theirs.leak?.appEpoch !== own.leak?.appEpoch)
    return { kind: 'other leak', appId, theirs: theirs.leak?.appEpoch, own: own.leak?.appEpoch };
  return null;
}

/**
 * True if the peer shows another chain hash for `epoch` than this KMS has. That also finds a different CA key. A peer
 * that shows no hash for the epoch does not count as different.
 */
function hasOtherChainHash(keyring: Keyring, peer: PeerState, epoch: number): boolean {
  const hash = peer.held[epoch];
  return hash !== undefined && hash !== keyring.hashAt(epoch);
}

/** True if the link certificates prove that the current root of this KMS has signed another root. */
function linksLeadToLaterRoot({ current }: Keyring, links: readonly string[]): boolean {
  const { spki } = current.rootCaKey;
  return !equalBytes(followRootLinks(spki, links), spki);
}

/** Reports the root that the peer served as the next epoch before it was rolled back. Returns null if there is none. */
function nextRootServed({ epochs, currentEpoch }: Keyring, { rolledBack: root }: PeerState): NextRootServed | null {
  if (root === undefined) return null;
  const epoch = currentEpoch + 1;
  const pending = epochs[epoch];
  const conflictsWithPending = pending !== undefined && hex(pending.k256.publicKey) !== root;
  return { kind: 'next root served', epoch, root, conflictsWithPending };
}

/** If this KMS holds the later root that the peer serves, the cause is its policy. Otherwise it lacks that root. */
function whyThisKmsIsBehind(keyring: Keyring, peer: PeerState): OtherRootEpoch['cause'] {
  const holdsTheirRoot = keyring.epochs.some(({ k256 }) => hex(k256.publicKey) === peer.roots.at(-1));
  return holdsTheirRoot ? 'policy' : 'root missing here';
}

/**
 * Says why a peer serves an earlier root. If it holds the current root of this KMS, the cause is its policy. Otherwise
 * it serves a leaked root, or merely lacks the current one.
 */
function whyPeerIsBehind(keyring: Keyring, peer: PeerState): OtherRootEpoch['cause'] {
  const { currentEpoch } = keyring;
  if (peer.held[currentEpoch] === keyring.hashAt(currentEpoch)) return 'policy';
  const servesLeakedRoot = peer.roots.length - 1 < keyring.firstSafeEpoch(currentEpoch);
  return servesLeakedRoot ? 'leaked there' : 'root missing there';
}
