// What other libraries need to use the SVID together with the peer check.
import type { PeerConnections } from './peer-connections.js';
import type { SvidSource } from './svid-source.js';

export type ForLibraries = object;

export function forLibraries(_source: SvidSource, _connections: PeerConnections): ForLibraries {
  return {};
}
