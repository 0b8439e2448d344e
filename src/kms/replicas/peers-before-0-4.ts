// Only for peers that run dstack-node 0.3 or earlier. They do not say which roots they hold, get no root that was made
// after a leak, and cannot let an application stay on an earlier root.
import type { CurrentRoot } from '../authorization/app-authorizer.js';
import type { Keyring } from '../keys/keyring.js';

/** What keeps such a peer from following a rotation. Only the first two are certain to. */
export type OldPeerObstacle = 'root after a leak' | 'stay' | 'next root unknown';

/**
 * Says what would keep such a peer from following the roots that the policy registers. Returns null if nothing would.
 */
export function oldPeerObstacle(keyring: Keyring, registry: CurrentRoot): OldPeerObstacle | null {
  if (keyring.firstSafeEpoch() > 0) return 'root after a leak';
  if (registry.oldestRootEpoch !== undefined && !registry.isStayUnreadable) return 'stay';
  return keyring.newestRegistered(registry) > keyring.currentEpoch ? 'next root unknown' : null;
}

export function describeOldPeer(url: string, obstacle: OldPeerObstacle, nextEpoch: number): string {
  const isOld = `${url} is older than dstack-node 0.4`;
  switch (obstacle) {
    case 'root after a leak':
      return `${isOld}, so it cannot get a root that was made after a leak: upgrade that replica`;
    case 'stay':
      return `${isOld}, so it cannot keep an application on an earlier root: upgrade that replica`;
    case 'next root unknown':
      return `${isOld}, and does not say whether it holds root epoch ${nextEpoch}: run \`dstack kms epochs\` there.`;
  }
}
