// How many site challenges may wait in one process.
import { isIPv6 } from 'node:net';

const PLACES = 4096;
/** Behind a proxy all callers have one address. So this share holds only once half of the places are taken. */
const SHARE = 8;

const takenBy = new Map<string, number>();
let taken = 0;

/** @returns the function that gives the place back, to be called once; null if there is no place */
export function takePlace(address: string): (() => void) | null {
  const network = networkOf(address);
  if (taken >= PLACES || (taken >= PLACES / 2 && (takenBy.get(network) ?? 0) >= SHARE)) return null;
  count(network, 1);
  return () => count(network, -1);
}

function count(network: string, change: number): void {
  const own = (takenBy.get(network) ?? 0) + change;
  taken += change;
  if (own === 0) takenBy.delete(network);
  else takenBy.set(network, own);
}

/** One host has a whole /64 of IPv6. An address with dots is one of IPv4, perhaps mapped. */
function networkOf(address: string): string {
  const [bare = ''] = address.split('%');
  if (bare.includes('.') || !isIPv6(bare)) return bare;
  const [head = [], tail = []] = bare.split('::').map((part) => part.split(':').filter(Boolean));
  return [...head, ...Array<string>(8 - head.length - tail.length).fill('0'), ...tail].slice(0, 4).join(':');
}
