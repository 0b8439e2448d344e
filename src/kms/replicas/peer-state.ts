import { hex } from '../../lib/encoding/hex.ts';
import type { FieldName, Fields, GetMetaResponse } from '../../client/messages.ts';
import { hashesOf, type PublicRoots } from '../keys/keyring.ts';
import { canonicalText } from './shared-settings.ts';
import { differingSettings, type Settings } from './settings-digest.ts';

const MAX_ROOTS = 1024;
const K256_KEY = /^[0-9a-f]{66}$/;

/** A replica as its GetMeta describes it. Nothing in it is proven, so it never decides a release. */
export interface PeerState {
  /** secp256k1 public keys from epoch 0 to the current one, hex. */
  readonly roots: readonly string[];
  /** The public key of the root that it served as the next epoch before a rollback, if it did. */
  readonly rolledBack: string | undefined;
  /** The chain hash of each root that it holds, a pending one too. Upstream dstack shows none. */
  readonly held: readonly string[];
  /** Canonical text of `core.backup`; "" when backups are off. */
  readonly holders: string;
  /** null from upstream dstack. */
  readonly digests: { readonly policy: string; readonly settings: Uint8Array } | null;
  readonly backupReceipt: string;
}

export interface OwnState {
  /** None while this KMS has no keys. */
  readonly roots: readonly PublicRoots[];
  readonly settings: Settings;
  /** "" where it is unknown. */
  readonly policyDigest: string;
}

export interface Comparison {
  /** `policy`, `roots`, or the name of a setting. */
  readonly differences: string[];
  /** Why the two may differ in more; "" if everything was compared. */
  readonly notCompared: string;
}

/**
 * Reads a peer's roots, backup holders and digests from its response to GetMeta.
 * @throws the error of `meta` for a malformed response
 */
export function readPeerState(meta: Fields<GetMetaResponse>): PeerState {
  const list = (name: FieldName<GetMetaResponse, Uint8Array[]>): string[] => meta.strings(name, MAX_ROOTS, 'optional');
  const replica = meta.optionalObject('replica');
  const backup = meta.optionalObject('backup');
  const earlier = list('earlier_k256_pubkeys');
  // `k256_pubkey` is an earlier root while applications stay on one, so the current epoch is read from `replica`. A
  // peer without that field has no stays, and its `k256_pubkey` is the current root.
  const currentEpoch = replica?.integer('root_epoch', MAX_ROOTS) ?? earlier.length;
  const holders = backup
    ?.objects('holders', 16)
    .map((holder) => ({ name: holder.string('name'), recipient: holder.string('recipient') }));
  const servedKeys = [...earlier, meta.string('k256_pubkey'), ...list('later_k256_pubkeys')];
  return {
    roots: servedKeys.slice(0, currentEpoch + 1),
    rolledBack: K256_KEY.exec(servedKeys[currentEpoch + 1] ?? '')?.[0],
    held: list('held_root_hashes'),
    holders: canonicalText(backup && { threshold: backup.integer('threshold', 16), holders }),
    digests: replica && { policy: replica.string('policy_digest'), settings: replica.hex('settings_digest', null) },
    backupReceipt: replica?.string('backup_receipt') ?? '',
  };
}

/**
 * True if the peer has the same first root as this KMS. While this KMS has no roots, every peer counts as a replica.
 */
export function isReplica([first]: readonly PublicRoots[], peer: PeerState): boolean {
  return first === undefined || hex(first.k256.publicKey) === peer.roots[0];
}

/**
 * Returns the peer's current root epoch if `roots` lack the root that the peer serves. Returns null if they have it, if
 * `roots` is empty, or if the peer is no replica.
 */
export function lackedEpoch(roots: readonly PublicRoots[], peer: PeerState): number | null {
  const epoch = peer.roots.length - 1;
  const own = roots[epoch];
  if (roots.length === 0 || !isReplica(roots, peer)) return null;
  return own !== undefined && hex(own.k256.publicKey) === peer.roots[epoch] ? null : epoch;
}

/** Names what differs between this KMS and a peer, and says what could not be compared. */
export function compareWithPeer({ roots, settings, policyDigest }: OwnState, peer: PeerState): Comparison {
  if (!isReplica(roots, peer)) return { differences: ['roots'], notCompared: 'it has another first root' };
  if (peer.digests === null)
    return {
      differences: lackedEpoch(roots, peer) === null ? [] : ['roots'],
      notCompared: 'it is upstream dstack',
    };
  const hasBothDigests = policyDigest !== '' && peer.digests.policy !== '';
  const differences: string[] = [];
  if (hasBothDigests && policyDigest !== peer.digests.policy) differences.push('policy');
  if (roots.length > 0 && hashesOf(roots).hashAt(roots.length - 1) !== peer.held.at(-1)) differences.push('roots');
  differences.push(...differingSettings(settings, peer.digests.settings));
  // Only a policy file or service needs a digest. A contract or a development policy is defined by the settings, which
  // have been compared above.
  const needsDigest = ['file', 'webhook'].includes(settings.get('core.auth_api.type') ?? '');
  return { differences, notCompared: needsDigest && !hasBothDigests ? 'a policy gives no digest' : '' };
}

export function describeComparison({ differences, notCompared }: Comparison): string {
  const parts = [
    ...(differences.length > 0 ? [`differs in ${differences.join(', ')}`] : []),
    ...(notCompared === '' ? [] : [`not compared in full: ${notCompared}`]),
  ];
  return parts.join('; ') || 'has the same policy, settings and roots';
}
