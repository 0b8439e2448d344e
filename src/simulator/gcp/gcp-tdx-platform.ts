import { replayRuntimeEvents } from '../../attestation/event-log/replay.ts';
import type { EvidenceSource } from '../../attestation/evidence/evidence-source.ts';
import { replayPcr } from '../../attestation/tpm/pcrs.ts';
import { sha256 } from '../../lib/crypto/sha256.ts';
import { signTpmQuote } from '../tpm/tpm-quote.ts';
import { gcpFirmwareLog } from './gcp-firmware.ts';
import { createDevelopmentTdx, type DevelopmentTdx, type DevelopmentTdxOptions } from '../tdx/tdx-platform.ts';
import { createDevelopmentTpmPki, type TpmPkiOptions } from '../tpm/tpm-pki.ts';

/** Firmware, kernel image, run-time events: what dstack quotes on GCP (notes/attestation.md section 1.7). */
const QUOTED = [0, 2, 14] as const;
const RUNTIME_PCR = 14;

export interface DevelopmentGcpTdxOptions
  extends DevelopmentTdxOptions, Pick<TpmPkiOptions, 'attestationKey' | 'gcpProject'> {
  /** SHA-256 Authenticode digest of the booted kernel image, 32 bytes. */
  readonly ukiDigest: Uint8Array;
  /**
   * Base URL in the certificates' AIA and CRL addresses; by default one that never resolves (src/simulator/tpm/tpm-pki.ts).
   */
  readonly publishedAt?: string;
}

/**
 * A TDX machine on Google Cloud. Its TDX quote and its vTPM quote are each signed by the development PKI of the seed.
 */
export interface DevelopmentGcpTdx
  extends Omit<DevelopmentTdx, 'variant' | 'root' | 'attest'>, Pick<EvidenceSource, 'attest'> {
  readonly variant: 'dstack-gcp-tdx';
  /** Development root CAs of TDX and of the vTPM, DER. */
  readonly roots: readonly [Uint8Array, Uint8Array];
}

/** Quotes of real machines end with zeros, which the vTPM's signature covers (trap T4). */
const QUOTE_PADDING = new Uint8Array(70);

/** @throws TypeError for a seed, image hash, digest or identity of the wrong length. */
export function createDevelopmentGcpTdx(options: DevelopmentGcpTdxOptions): DevelopmentGcpTdx {
  const { seed, clock, attestationKey = null, publishedAt, gcpProject } = options;
  const { root, ...tdx } = createDevelopmentTdx(options);
  const tpmPki = createDevelopmentTpmPki(seed, { attestationKey, base: publishedAt, gcpProject });
  const eventLog = gcpFirmwareLog(options.ukiDigest);
  const ofFirmware = (index: number): Uint8Array => replayPcr(eventLog.filter(({ pcrIndex }) => pcrIndex === index));
  const bootedAt = clock();
  return {
    ...tdx,
    variant: 'dstack-gcp-tdx',
    roots: [root, tpmPki.root],
    async attest(reportData, evidenceOptions) {
      const { platform, ...attestation } = await tdx.attest(reportData, evidenceOptions);
      const quote = new Uint8Array(Buffer.concat([platform.quote, QUOTE_PADDING]));
      const { runtimeEvents } = attestation.stack;
      const pcrValues = QUOTED.map((index) => ({
        index,
        algorithm: 'sha256',
        value: index === RUNTIME_PCR ? replayRuntimeEvents(runtimeEvents, 'sha256') : ofFirmware(index),
      }));
      const upMs = Math.max(0, Math.round((clock() - bootedAt) * 1000));
      const tpmQuote = signTpmQuote(tpmPki, { qualifyingData: sha256(quote), pcrValues, eventLog, upMs });
      return { ...attestation, platform: { ...platform, kind: 'gcp-tdx', quote, tpmQuote } };
    },
  };
}
