import type { EventLogEntry } from './event-log.ts';

/** `secp256k1_prehashed` signs a digest of 32 bytes; the others hash the message themselves. */
export type SignatureAlgorithm = 'ed25519' | 'secp256k1' | 'secp256k1_prehashed';

export interface TlsKeyOptions {
  /** Common name of the certificate. */
  readonly subject?: string;
  /** DNS names and IP addresses. */
  readonly altNames?: readonly string[];
  /**
   * Puts the attestation of this instance, bound to the key, into the certificate. Default: false.
   * That key can fetch all of the application's keys if it is only a client's.
   */
  readonly usageRaTls?: boolean;
  /** Default: true. */
  readonly usageServerAuth?: boolean;
  /** Default: false. */
  readonly usageClientAuth?: boolean;
  /** Unix seconds. */
  readonly notBefore?: number;
  /** Unix seconds. */
  readonly notAfter?: number;
  /** Puts application id and the like into the certificate. Default: false. */
  readonly withAppInfo?: boolean;
}

/** Evidence of Intel TDX. */
export interface QuoteResponse {
  /** Hex. */
  readonly quote: string;
  /** JSON list of `EventLogEntry`. */
  readonly event_log: string;
  /** The 64 bytes in the quote, in hex. */
  readonly report_data: string;
  /** JSON: the shape of the virtual machine, which verifiers of the OS image need. */
  readonly vm_config: string;
  /** RTMR0 to RTMR3 in hex, computed from `event_log`. */
  replayRtmrs(): string[];
}

export interface AttestResponse {
  /** Versioned attestation, hex. */
  readonly attestation: string;
}

/** Measurements of the machine. Without Intel TDX, `mrtd` and the registers are null. */
export interface TcbInfo {
  readonly mrtd: string | null;
  readonly rtmr0: string | null;
  readonly rtmr1: string | null;
  readonly rtmr2: string | null;
  readonly rtmr3: string | null;
  readonly mr_aggregated: string;
  readonly os_image_hash: string;
  readonly compose_hash: string;
  readonly device_id: string;
  /** The file `app-compose.json`, to the byte. */
  readonly app_compose: string;
  readonly event_log: readonly EventLogEntry[];
}

/** The application and its instance. Ids and hashes are in hex. */
export interface InfoResponse {
  readonly app_id: string;
  readonly instance_id: string;
  /** Certificate chain of this instance in PEM. Empty until the KMS has signed it. */
  readonly app_cert: string;
  readonly tcb_info: TcbInfo;
  readonly app_name: string;
  readonly device_id: string;
  readonly mr_aggregated: string;
  readonly os_image_hash: string;
  /** JSON: `{"name": …, "id": …}`. */
  readonly key_provider_info: string;
  readonly compose_hash: string;
  readonly vm_config: string;
  readonly cloud_vendor: string;
  readonly cloud_product: string;
}

export interface SignResponse {
  /** 64 bytes. */
  readonly signature: Uint8Array<ArrayBuffer>;
  /** The signature, then the two of `DerivedKey.signature_chain`. */
  readonly signature_chain: readonly Uint8Array<ArrayBuffer>[];
  readonly public_key: Uint8Array<ArrayBuffer>;
}

export interface VerifyResponse {
  /** It is always true, because `verify` throws for any other signature. */
  readonly valid: boolean;
}

export interface VersionResponse {
  readonly version: string;
  readonly rev: string;
}

export interface GpuInfoResponse {
  /** Output of the GPU attestation tool at boot. Empty without a GPU. */
  readonly attestation: string;
}
