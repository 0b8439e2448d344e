import type { VerifiedAttestation } from '../../attestation/evidence/verified.ts';

export interface HandedRoot {
  /** PKCS#8 PEM. */
  readonly caKey: string;
  /** 32 bytes. */
  readonly k256Key: Uint8Array;
  readonly attestation?: Uint8Array | undefined;
}

/** Root keys from another KMS, with its public certificates. */
export interface HandedKeys {
  /** PKCS#8 PEM. */
  readonly tempCaKey: string;
  /** By epoch, from 0 on; not empty. */
  readonly roots: readonly HandedRoot[];
  /** After a rollback: the chain hash of each root epoch that the source has served, hex. */
  readonly servedHashes?: readonly string[];
  /** What the source has served, as JSON; null or missing from upstream dstack. */
  readonly servedEpochs?: string | null;
  /** The digest of the source's shared settings; missing where `servedEpochs` is. */
  readonly settingsDigest?: Uint8Array | undefined;
  /** PEM. An admin listener publishes no certificates. */
  readonly tempCaCert: string | null;
  /** PEM; of the current epoch. */
  readonly rootCaCert: string | null;
}

/** A KMS to join, and how it is judged. */
export interface KeySourceTarget {
  readonly url: string;
  /** Judges the verified evidence of every connection before anything is sent on it; throws to refuse. */
  readonly admit: (verified: VerifiedAttestation) => Promise<void>;
  /** For a source whose policy asks for one; "" or missing for none. */
  readonly launchTicket?: string | undefined;
  /** Token of the admin listener at `url`; "" or missing for the main listener. */
  readonly token?: string | undefined;
  /** Chain hash of the wanted roots, hex. A source without them refuses instead of sending its other keys. */
  readonly rootEpochHash?: string | undefined;
  readonly signal?: AbortSignal | undefined;
}

/**
 * Port: another KMS that has root keys. Both methods throw KmsClientError, EvidenceSourceError, CollateralError, and
 * what `admit` throws.
 */
export interface KeySource {
  /** secp256k1 root public key, 33 bytes, as the KMS publishes it. */
  publicRoot(target: KeySourceTarget): Promise<Uint8Array>;
  rootKeys(target: KeySourceTarget): Promise<HandedKeys>;
}
