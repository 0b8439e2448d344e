import type { CollateralGetter } from '../attestation/collateral.ts';
import { type Attestation, type PlatformEvidence, teeVariantOf } from '../attestation/evidence/attestation.ts';
import type { EvidenceSource } from '../attestation/evidence/evidence-source.ts';
import { decodeAttestation } from '../attestation/wire/decode.ts';
import { EvidenceSourceError } from '../lib/errors/evidence-source-error.ts';
import { createFixtureSigner } from './fixture-signer.ts';

export interface FixtureOptions {
  /** A recorded versioned attestation, V0 or V1. */
  readonly attestation: Uint8Array;
  /** True overwrites the recorded report data with the caller's; false returns the recording unchanged. */
  readonly patchReportData: boolean;
  /** 32 bytes: patched evidence is signed again with this seed's development PKI. Null leaves its signature invalid. */
  readonly seed: Uint8Array | null;
  /** Unix seconds, fractions count; dates re-signed documents and collateral. */
  readonly clock: () => number;
}

/** Evidence taken from a recording, like that of the public simulator (notes/guest-agent.md section 12). */
export interface FixtureEvidence extends EvidenceSource {
  readonly development: true;
  readonly emitEvent: null;
  /** The recording, unpatched. Info reads the application's identity from it. */
  readonly recorded: Attestation;
  /** Development roots of re-signed evidence, DER; none without a seed. */
  readonly roots: readonly Uint8Array[];
  /** Collateral of re-signed quotes; null without a seed or off TDX. */
  readonly collateral: CollateralGetter | null;
}

/**
 * Keeps the recording's wire version. With a seed, the evidence has the recorded measurements and development
 * signatures.
 * @throws VerificationError ATTESTATION_MALFORMED, QUOTE_MALFORMED or NSM_DOCUMENT_MALFORMED for an unreadable
 *   recording
 * @throws EvidenceSourceError DEVICE_FAILED for one that is too short to patch or has PCRs that no quote can cover,
 *   NOT_THIS_PLATFORM for a seed on a platform that cannot be signed again
 * @throws TypeError for a seed of another length
 */
export function createFixtureEvidence(options: FixtureOptions): FixtureEvidence {
  const recorded = decodeAttestation(options.attestation);
  const signer = options.seed === null ? null : createFixtureSigner(recorded.platform, options.seed, options.clock);
  if (options.patchReportData) patched(recorded.platform, recorded.stack.reportData); // fails now, not at the first call
  return {
    variant: teeVariantOf(recorded.platform),
    development: true,
    emitEvent: null,
    recorded,
    roots: signer?.roots ?? [],
    collateral: signer?.collateral ?? null,
    nsmDocument: signer?.nsmDocument ?? null,
    async attest(reportData, { signal } = {}) {
      if (reportData.length !== 64) throw new TypeError('reportData must be 64 bytes');
      signal?.throwIfAborted();
      if (!options.patchReportData) return recorded;
      const platform = signer === null ? patched(recorded.platform, reportData) : await signer.resign(reportData);
      return { ...recorded, platform, stack: { ...recorded.stack, reportData: Uint8Array.from(reportData) } };
    },
  };
}

/** Writes the report data into the evidence; in a quote of version 5 it is six bytes later than before (trap T24). */
function patched(platform: PlatformEvidence, reportData: Uint8Array): PlatformEvidence {
  switch (platform.kind) {
    case 'tdx':
      return { ...platform, quote: overwritten(platform.quote, platform.quote[0] === 5 ? 574 : 568, reportData) };
    case 'sev-snp':
      return { ...platform, report: overwritten(platform.report, 0x50, reportData) };
    default:
      return platform;
  }
}

function overwritten(evidence: Uint8Array, offset: number, reportData: Uint8Array): Uint8Array {
  if (evidence.length < offset + reportData.length) {
    throw new EvidenceSourceError(
      'DEVICE_FAILED',
      `recorded evidence of ${evidence.length} bytes ends before its report data`,
    );
  }
  const copy = Uint8Array.from(evidence);
  copy.set(reportData, offset);
  return copy;
}
