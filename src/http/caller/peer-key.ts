import type { Peer } from './caller.ts';

/**
 * Key under which rate limits count a peer: an IPv4 address, an IPv6 /64 (the usual size for one customer), a vsock
 * context; one key for all clients of a unix socket.
 */
export function rateLimitKey(peer: Peer): string {
  switch (peer.kind) {
    case 'unix':
      return 'unix';
    case 'vsock':
      return `vsock:${peer.cid}`;
    case 'tcp': {
      const mapped = /^::ffff:(\d+\.\d+\.\d+\.\d+)$/i.exec(peer.address)?.[1];
      if (mapped !== undefined || !peer.address.includes(':')) return mapped ?? peer.address;
      return `${ipv6Network(peer.address)}::/64`;
    }
  }
}

/**
 * Key of a peer's lane in fair queues: as `rateLimitKey`, but on a unix socket each process of each user has its own.
 */
export function fairnessKey(peer: Peer): string {
  return peer.kind === 'unix' ? `unix uid=${peer.uid ?? '?'} pid=${peer.pid ?? '?'}` : rateLimitKey(peer);
}

/** First four groups of an IPv6 address as the kernel prints it. */
function ipv6Network(address: string): string {
  const [head = '', tail] = (address.split('%')[0] ?? '').split('::');
  const before = head === '' ? [] : head.split(':');
  const after = tail === undefined || tail === '' ? [] : tail.split(':');
  const zeros = tail === undefined ? 0 : Math.max(0, 8 - before.length - after.length);
  return [...before, ...Array<string>(zeros).fill('0'), ...after].slice(0, 4).join(':');
}
