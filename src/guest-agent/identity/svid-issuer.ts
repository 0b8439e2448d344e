import type { P256Key } from '../../lib/crypto/p256.ts';

/** The trust domain as a KMS publishes it. */
export interface PublishedBundle {
  readonly trustDomain: string;
  /** Certificates are DER. */
  readonly authorities: readonly { readonly rootEpoch: number; readonly certificate: Uint8Array }[];
  /** Of the authority that signs now. */
  readonly rootEpoch: number;
  /** Seconds. */
  readonly svidLifetime: number;
  /** Time of the KMS, unix seconds. */
  readonly timestamp: number;
  readonly challenge: Uint8Array;
  /** Missing if the KMS issues no tokens. */
  readonly tokenIssuer?: {
    /** Seconds. */
    readonly lifetime: number;
    /** SubjectPublicKeyInfo of each, DER. */
    readonly keys: readonly { readonly rootEpoch: number; readonly publicKey: Uint8Array }[];
  };
}

export interface Svid {
  readonly spiffeId: string;
  /** DER. */
  readonly certificate: Uint8Array;
  readonly key: P256Key;
  /** Unix seconds. */
  readonly notBefore: number;
  readonly notAfter: number;
  /** As it was when this was issued. */
  readonly bundle: PublishedBundle;
}

/** Port: the KMS as issuer of identities. Rejects with errors that applications may see. */
export interface SvidIssuer {
  /** Of a KMS whose time is plausible, if there is one. */
  bundle(signal: AbortSignal, isPlausible?: (timestamp: number) => boolean): Promise<PublishedBundle>;
  /** For a new key, with new evidence. */
  issue(challenge: Uint8Array, signal: AbortSignal): Promise<Svid>;
}
