import { BoundedMap } from '../lib/async/bounded-map.ts';

/** Limits on evidence made for the public (spec/api.md section 1.3). */
export interface FreshLimitOptions {
  /** Documents a peer can get at once; it gains another one every `perPeerMs`. */
  readonly perPeer: number;
  readonly perPeerMs: number;
  /** The same for all peers together, since an attacker can use many addresses. */
  readonly total: number;
  readonly totalMs: number;
  /** Peers remembered; the one not seen for longest is forgotten first. */
  readonly maxPeers: number;
  /** A peer may exceed its share while the total is unused: it may be a proxy for many visitors (default false). */
  readonly lends?: boolean;
}

const DEFAULT_FRESH_LIMIT: FreshLimitOptions = {
  perPeer: 5,
  perPeerMs: 10_000,
  total: 20,
  totalMs: 1_000,
  maxPeers: 4096,
  lends: true,
};

interface Bucket {
  readonly tokens: number;
  /** Milliseconds of the clock passed in. */
  readonly at: number;
}

/**
 * Token buckets: one for each peer, and one for all together.
 * @param now milliseconds, monotonic
 * @returns whether the peer may have fresh evidence now; a permission given takes a token
 */
export function createFreshLimit(
  now: () => number,
  options: FreshLimitOptions = DEFAULT_FRESH_LIMIT,
): (peer: string) => boolean {
  // No key is too long: a peer that is not remembered would always have a full bucket.
  const peers = new BoundedMap<Bucket>({ capacity: options.maxPeers, maxKeyLength: Infinity });
  let everyone: Bucket = { tokens: options.total, at: now() };
  // Borrowed tokens come from this copy of the total, so a borrower never takes what another peer is entitled to.
  let spare = everyone;
  return (peer) => {
    const at = now();
    const own = refill(peers.get(peer) ?? { tokens: options.perPeer, at }, at, options.perPeer, options.perPeerMs);
    everyone = refill(everyone, at, options.total, options.totalMs);
    const allowed = own.tokens >= 1 && everyone.tokens >= 1;
    if (allowed) everyone = { tokens: everyone.tokens - 1, at };
    spare = refill(spare, at, options.total, options.totalMs);
    const borrows = options.lends === true && spare.tokens >= 1;
    if (allowed || borrows) spare = { tokens: spare.tokens - 1, at };
    peers.set(peer, allowed ? { tokens: own.tokens - 1, at } : own);
    return allowed || borrows;
  };
}

function refill(bucket: Bucket, at: number, capacity: number, msPerToken: number): Bucket {
  return { tokens: Math.min(capacity, bucket.tokens + (at - bucket.at) / msPerToken), at };
}
