/** What a client asked for before it saw a certificate. */
export interface ClientHello {
  /** SNI; "" without one. */
  readonly serverName: string;
  /** Those that it offered by ALPN. */
  readonly protocols: readonly string[];
}

export const NO_HELLO: ClientHello = { serverName: '', protocols: [] };

/** The parts of a TLS connection that evidence can be bound to. One object for each connection. */
export interface TlsSession {
  /** `length` bytes of keying material that only the two ends of this connection share (RFC 8446 section 7.5). */
  exporter(label: string, length: number): Uint8Array;
  /** The certificate that this end showed, DER; the listener may show another by now. null once the connection is closed. */
  ownCertificate(): Uint8Array | null;
  /** The client's certificate, DER; null without one. */
  readonly peerCertificate: Uint8Array | null;
  /** Filled in only by a listener with several certificates. */
  readonly hello?: ClientHello;
}

export interface TlsIdentity {
  /** PEM, PKCS#8. */
  readonly key: string;
  /** PEM, leaf first, then the CA certificates a client needs. */
  readonly cert: string;
  /**
   * True to ask clients for a certificate. None is needed, and any is accepted: who issued it proves nothing, and the
   * evidence in it is judged at the first call (notes/prpc.md section 11).
   */
  readonly askForCertificate: boolean;
}
