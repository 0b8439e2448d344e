// What other libraries need to use the SVID together with the peer check.
import { clientOptions, connector } from './mutual-tls-client.ts';
import { fetchThrough } from './mutual-tls-fetch.ts';
import { grpcCredentials, grpcListener, peerOfCall } from './mutual-tls-grpc.ts';
import { connectOptions, pemOf, watchPem } from './mutual-tls-pem.ts';
import { secureServer } from './mutual-tls-server.ts';
import type { ForLibraries, Peers } from './mutual-tls-types.ts';
import type { Fetch } from './node-types.ts';
import { readPeers } from './peer-check.ts';
import type { PeerConnections } from './peer-connections.ts';
import type { SvidSource } from './svid-source.ts';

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
