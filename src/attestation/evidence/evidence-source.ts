import type { TeeVariant } from '../tee-variant.ts';
import type { Attestation, RuntimeEvent } from './attestation.ts';

/** Arguments of an NSM attestation request; published AWS limits: 512, 512 and 1024 bytes. */
export interface NsmRequest {
  readonly userData: Uint8Array | null;
  readonly nonce: Uint8Array | null;
  readonly publicKey: Uint8Array | null;
}

/** The party that requests evidence. The quote service queues by it; devices ignore it. */
export interface Requester {
  /** Names the peer. Its requests are served in order, and count against its limit. */
  readonly fairnessKey: string;
  /** Set if anybody can cause the request. Without it, the peer has a lane of its own. */
  readonly strangers?: Strangers;
  /** Milliseconds from now for which an answer is useful; null for the quote service's default. */
  readonly waitMs: number | null;
}

/**
 * All strangers have one lane, in which these groups take turns: callers of a public listener without and with evidence
 * of their own, challenges that an application passes on, evidence that the agent reuses for all visitors, and its
 * statements of the site.
 */
export type Strangers = 'anonymous' | 'attested' | 'passed on' | 'reused' | 'site';

/** Options of every request for evidence. */
export interface EvidenceOptions {
  /** Aborting it ends the wait. */
  readonly signal?: AbortSignal | undefined;
  /** Without one, the request is made by this process itself. */
  readonly requester?: Requester | undefined;
  /** For the document that `attest` makes in an enclave. The other platforms ignore it. */
  readonly nonce?: Uint8Array | undefined;
}

/**
 * Port: makes evidence, on real devices through the native addon or on the development platform. Implementations never
 * block the event loop; failures are EvidenceSourceError.
 */
export interface EvidenceSource {
  readonly variant: TeeVariant;
  /** True when the evidence is signed by a development root instead of a hardware vendor's. */
  readonly development: boolean;
  /** Full (unstripped) attestation over exactly 64 bytes of report data. */
  attest(reportData: Uint8Array, options?: EvidenceOptions): Promise<Attestation>;
  /** Bare COSE_Sign1 document; null on every platform but the Nitro Enclave. */
  readonly nsmDocument: ((request: NsmRequest, options?: EvidenceOptions) => Promise<Uint8Array>) | null;
  /**
   * Appends a run-time event to the measured log (RTMR3 on TDX); null where nothing can be measured. `admit` refuses
   * the event by throwing, before anything is measured.
   */
  readonly emitEvent: ((event: string, payload: Uint8Array, admit?: AdmitEvent) => Promise<void>) | null;
}

/**
 * As `EvidenceSource.attest`, for report data that are not known until the device is free. `reportData` is called once
 * when the turn begins, which may be at once, and never for a request that is refused or abandoned before.
 */
export type AttestInTurn = (reportData: () => Uint8Array, options: EvidenceOptions) => Promise<Attestation>;

/** Checks the whole log as it will be with the new event, which is last, while no other event can be emitted. */
export type AdmitEvent = (events: readonly RuntimeEvent[]) => void;
