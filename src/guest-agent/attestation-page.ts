import { formatEventLog } from '../attestation/event-log/tdx-event-json.ts';
import type { Attestation, RuntimeEvent } from '../attestation/evidence/attestation.ts';
import type { EvidenceOptions, EvidenceSource } from '../attestation/evidence/evidence-source.ts';
import type { TeeVariant } from '../attestation/tee-variant.ts';
import { encodeAttestation } from '../attestation/wire/decode.ts';
import { challengeReportData } from '../lib/crypto/report-data.ts';
import { Recent } from '../lib/async/recent.ts';
import { invalidArgument, RateLimitedError } from '../lib/errors/service-error.ts';
import type { AppInfo } from '../lib/x509/app-info-extension.ts';
import { forVisitors } from './requester.ts';
import { ownAppInfo } from './own-app-info.ts';
import { MAX_CHALLENGE_BYTES } from './statement.ts';

/** The `/attestation` document, with everything an outside verifier needs (spec/api.md section 1.3). */
export interface AttestationPage {
  readonly platform: TeeVariant;
  readonly development: boolean;
  /** TDX quote, or null. */
  readonly quote: Uint8Array | null;
  /** NSM document, or null. */
  readonly document: Uint8Array | null;
  /** JSON text; "" when there is none or it is private. */
  readonly eventLog: string;
  /** Those that the hardware has measured; empty when they are private. */
  readonly runtimeEvents: readonly RuntimeEvent[];
  /** "" when it is private. */
  readonly vmConfig: string;
  /** The caller's challenge, at most 64 bytes; empty for none. */
  readonly challenge: Uint8Array;
  /** The challenge's tagged hash, 64 bytes; on a page with GPUs, what binds them. */
  readonly reportData: Uint8Array;
  /** Versioned attestation; empty when the application keeps measurements private, since it contains them. */
  readonly attestation: Uint8Array;
  readonly app: AppInfo;
  /** Milliseconds since the evidence was made. */
  readonly ageMs: number;
}

const MAX_AGE_MS = 60_000;

export interface PageFacts {
  readonly evidence: EvidenceSource;
  readonly vmConfig: string;
  readonly publicTcbinfo: boolean;
}

export interface AttestationPageOptions extends PageFacts {
  /** Returns whether this peer may have fresh evidence now; a permission given counts against its limit. */
  readonly allowFresh: (peer: string) => boolean;
  /** Milliseconds, monotonic. */
  readonly now: () => number;
  readonly generation: () => number;
}

/** With `challenge` null, recent evidence is reused. `peer` is the key for the rate limit. */
export type GetAttestationPage = (
  challenge: Uint8Array | null,
  peer: string,
  call?: EvidenceOptions,
) => Promise<AttestationPage>;

/**
 * Evidence for the public. A challenge is never used as report data directly, but hashed under a tag: with
 * freely chosen report data, a stranger could get an attestation for a TLS key of his own.
 */
export function createAttestationPage(options: AttestationPageOptions): GetAttestationPage {
  const { evidence, now } = options;
  const make = (challenge: Uint8Array, call?: EvidenceOptions): Promise<Attestation> =>
    evidence.attest(challengeReportData(challenge), call);
  const recent = new Recent(() => make(new Uint8Array(), forVisitors('attestation page')), {
    maxAgeMs: MAX_AGE_MS,
    now,
    generation: options.generation,
  });
  return async (challenge, peer, call) => {
    if (challenge === null) {
      const { value, ageMs } = await recent.getWithAge();
      return page(value, new Uint8Array(), ageMs, options);
    }
    if (challenge.length > MAX_CHALLENGE_BYTES)
      throw invalidArgument(`challenge is ${challenge.length} bytes, at most ${MAX_CHALLENGE_BYTES}`);
    if (!options.allowFresh(peer)) throw tooMuchAsked(1);
    const begunAt = now();
    return page(await make(challenge, call), challenge, now() - begunAt, options);
  };
}

/** The error for a peer above its limit. */
export function tooMuchAsked(retryAfterSeconds: number): RateLimitedError {
  return new RateLimitedError(
    'too much fresh evidence asked for; try again later, or without a challenge',
    retryAfterSeconds,
  );
}

export function page(
  attestation: Attestation,
  challenge: Uint8Array,
  ageMs: number,
  options: PageFacts,
): AttestationPage {
  const { platform, stack } = attestation;
  const { publicTcbinfo } = options;
  const tdx = platform.kind === 'tdx' || platform.kind === 'gcp-tdx' ? platform : null;
  return {
    platform: options.evidence.variant,
    development: options.evidence.development,
    quote: tdx?.quote ?? null,
    document: platform.kind === 'nitro-enclave' ? platform.nsmQuote : null,
    eventLog: tdx !== null && publicTcbinfo ? formatEventLog(tdx.eventLog) : '',
    runtimeEvents: publicTcbinfo && (tdx !== null || platform.kind === 'aws-nitro-tpm') ? stack.runtimeEvents : [],
    vmConfig: publicTcbinfo ? options.vmConfig : '',
    challenge,
    reportData: stack.reportData,
    attestation: publicTcbinfo ? encodeAttestation(attestation) : new Uint8Array(),
    app: ownAppInfo(attestation),
    ageMs,
  };
}
