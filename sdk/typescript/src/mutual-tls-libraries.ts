// What other libraries need to use the SVID together with the peer check.
import { clientOptions, connector } from './mutual-tls-client.js';
import { fetchThrough } from './mutual-tls-fetch.js';
import { grpcCredentials, grpcListener, peerOfCall } from './mutual-tls-grpc.js';
import { connectOptions, pemOf, watchPem } from './mutual-tls-pem.js';
import { secureServer } from './mutual-tls-server.js';
import type { ForLibraries, Peers } from './mutual-tls-types.js';
import type { Fetch } from './node-types.js';
import { readPeers } from './peer-check.js';
import type { PeerConnections } from './peer-connections.js';
import type { SvidSource } from './svid-source.js';

export function forLibraries(source: SvidSource, connections: PeerConnections): ForLibraries {
  const fetches = new Map<string, Fetch>();
  function fetchOf(peers: ReadonlySet<string>): Fetch {
    const { agent } = clientOptions(connector(peers, source, connections));
    return fetchThrough(() => agent);
  }
  return {
    grpcCredentials<Credentials>(grpc: object, given: Peers) {
      const peers = readPeers('grpcCredentials(grpc, peers)', given);
      return grpcCredentials(grpc, connector(peers, source, connections)) as Credentials;
    },
    grpcListener(grpc, server, given) {
      const peers = readPeers('grpcListener(grpc, server, peers)', given);
      const listener = grpcListener(grpc, server);
      secureServer(listener, peers, source, connections);
      return listener;
    },
    peerOfCall,
    createFetch(given) {
      const peers = readPeers('createFetch(peers)', given);
      const name = [...peers].join();
      const fetch = fetches.get(name) ?? fetchOf(peers);
      fetches.set(name, fetch);
      return fetch;
    },
    connectOptions: (peers) => connectOptions(readPeers('connectOptions(peers)', peers), source),
    pem() {
      const own = source.svid;
      if (own === null) throw source.noSvid();
      return pemOf(own);
    },
    watchPem: (listener) => watchPem(source, listener),
  };
}
