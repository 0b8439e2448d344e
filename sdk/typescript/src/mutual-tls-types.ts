// `mutualTls` and its adapters share these types. They are published, so they compile without @types/node.
import type { Fetch, TlsSecureContext, TlsServer } from './node-types.ts';

/** Application ids in hex. An empty list, or an entry that is `undefined` or no id, throws a `TypeError`. */
export type Peers = readonly (string | undefined)[];

/** The application at the other end of a connection. */
export interface Peer {
  /** Lower-case hex. */
  readonly app_id: string;
  readonly spiffe_id: string;
  /** Its version, in lower-case hex, as the KMS verified it for this certificate. Absent if the certificate names none. */
  readonly compose_hash?: string;
}

/** The certificate of this application. `console.log` and `JSON.stringify` of this object hide the key. */
export interface Pem {
  /** PKCS #8. */
  readonly key: string;
  readonly cert: string;
  /** The CAs of the trust domain. They vouch for every application of the KMS. */
  readonly ca: string;
}

export interface ForLibraries {
  /**
   * Credentials with which a client of `@grpc/grpc-js` reaches these applications only.
   * @param grpc the module, in release 1.13 or later
   */
  grpcCredentials<Credentials>(
    grpc: { readonly credentials: { createInsecure(): Credentials } },
    peers: Peers,
  ): Credentials;

  /**
   * A listener that hands the connections of these applications to a `Server` of `@grpc/grpc-js`. Call its `listen`, and
   * not the server's `bindAsync`. It reports a refused client as `tlsClientError`, and closes when the server shuts down.
   * @param grpc the module, in release 1.14 or later
   */
  grpcListener(grpc: { readonly ServerCredentials: object }, server: object, peers: Peers): TlsServer;

  /**
   * Who makes this call of `@grpc/grpc-js`.
   * @throws DstackError for a call that did not come through `grpcListener`
   */
  peerOfCall(call: { getAuthContext(): object }): Peer;

  /** A `fetch` that reaches these applications only. The same peers give the same function, and share its connections. */
  createFetch(peers: Peers): Fetch;

  /**
   * Options for a library that calls `tls.connect` itself, such as `ssl` of `pg`. They check the server's application, and
   * give each connection the newest certificate, also from a copy. The SDK does not end such connections.
   */
  connectOptions(peers: Peers): {
    readonly secureContext: TlsSecureContext;
    readonly rejectUnauthorized: true;
    /** Node calls it. */
    readonly checkServerIdentity: (host: string, certificate: { readonly raw: Uint8Array }) => Error | undefined;
  };

  /**
   * The newest certificate with its key and CAs. Whoever uses them must check the peer's application itself.
   * @throws DstackError while there is no valid certificate
   */
  pem(): Pem;

  /**
   * Calls `listener` with `pem()` at once, and again whenever the certificate or the CAs change.
   * @returns the function that ends those calls
   */
  watchPem(listener: (pem: Pem) => void): () => void;
}
