import type { EvidenceOptions, Requester } from '../attestation/evidence/evidence-source.ts';

/**
 * Less than the 30 s limit of a call, so that callers who wait for shared evidence get an error that says why there is
 * none.
 */
const SHARED_WAIT_MS = 25_000;

/**
 * Identifies, to the quote service, evidence the agent makes for itself and shares among its callers: one peer for each
 * use.
 */
export function ownRequester(use: string): Requester {
  return { fairnessKey: `agent ${use}`, waitMs: SHARED_WAIT_MS };
}

/** The same for evidence that only visitors of the public listener wait for. */
export function forVisitors(use: string): EvidenceOptions {
  return { requester: { ...ownRequester(use), strangers: 'reused' } };
}

/** The same for a batch of site challenges. Each is a peer, so that one can wait while another is at the device. */
export function forSite(batch: number, signal: AbortSignal): EvidenceOptions {
  return { signal, requester: { ...ownRequester(`site statement ${batch}`), strangers: 'site' } };
}

/** For a verifier's challenge. The process that passes it on must not wait behind its visitors with its own requests. */
export function passedOn(options: EvidenceOptions = {}): EvidenceOptions {
  return options.requester ? { ...options, requester: { ...options.requester, strangers: 'passed on' } } : options;
}
