import { createHash } from 'node:crypto';
import type { KeyObject } from 'node:crypto';
import type { CollateralGetter } from '../../attestation/collateral.js';
import { eventDigest } from '../../attestation/event-log/runtime-event.js';
import type { RuntimeEvent } from '../../attestation/evidence/attestation.js';
import type { EvidenceSource } from '../../attestation/evidence/evidence-source.js';
import { wireFor } from '../../attestation/wire/decode.js';
import { gcpFirmwareLog } from './gcp-firmware.js';
import { createDevelopmentCollateralGetter } from '../tdx/tdx-collateral.js';
import { createDevelopmentTdxPki } from '../tdx/tdx-pki.js';
import { type DevelopmentTdxOptions, firstEvents, quoteTime, vmConfigOf } from '../tdx/tdx-platform.js';
import { createDevelopmentQuoter } from '../tdx/tdx-quote.js';
import { createDevelopmentTpmPki } from '../tpm/tpm-pki.js';
import { DevelopmentTrustDomain } from '../tdx/trust-domain.js';
import { DevelopmentVtpm, RUNTIME_PCR } from '../tpm/vtpm.js';

export interface DevelopmentGcpTdxOptions extends DevelopmentTdxOptions {
  /** SHA-256 Authenticode digest of the booted kernel image, 32 bytes. */
  readonly ukiDigest: Uint8Array;
  /** Private key of the vTPM, P-256 or RSA; by default that of the seed. */
  readonly attestationKey?: KeyObject;
  /**
   * Base URL in the certificates' AIA and CRL addresses; by default one that never resolves (src/simulator/tpm/tpm-pki.ts).
   */
  readonly publishedAt?: string;
}

/**
 * A TDX machine on Google Cloud. Its TDX quote and its vTPM quote are each signed by the development PKI of the seed.
 */
export interface DevelopmentGcpTdx extends EvidenceSource {
  readonly variant: 'dstack-gcp-tdx';
  readonly development: true;
  readonly emitEvent: NonNullable<EvidenceSource['emitEvent']>;
  /** Collateral for its quotes. */
  readonly collateral: CollateralGetter;
  /** Development root CAs of TDX and of the vTPM, DER. */
  readonly roots: readonly [Uint8Array, Uint8Array];
}

/** Quotes of real machines end with zeros, which the vTPM's signature covers (trap T4). */
const QUOTE_PADDING = new Uint8Array(70);

/** @throws TypeError for a seed, image hash, digest or identity of the wrong length. */
export function createDevelopmentGcpTdx(options: DevelopmentGcpTdxOptions): DevelopmentGcpTdx {
  const { seed, clock, attestationKey = null, publishedAt } = options;
  const pki = createDevelopmentTdxPki(seed);
  const tpmPki = createDevelopmentTpmPki(seed, {
    attestationKey,
    ...(publishedAt === undefined ? {} : { base: publishedAt }),
  });
  const domain = new DevelopmentTrustDomain(createDevelopmentQuoter(seed, pki, options.tdxQuoteFormat), options);
  const vtpm = new DevelopmentVtpm(tpmPki, gcpFirmwareLog(options.ukiDigest), clock);
  const extend = (event: RuntimeEvent): void => {
    domain.extend(event);
    vtpm.extend(RUNTIME_PCR, eventDigest(event, 'sha256'));
  };
  for (const event of firstEvents(options)) extend(event);
  return {
    variant: 'dstack-gcp-tdx',
    development: true,
    roots: [pki.root, tpmPki.root],
    collateral: createDevelopmentCollateralGetter(pki, clock, options.tcb),
    nsmDocument: null,
    async attest(reportData, { signal } = {}) {
      await quoteTime(options, reportData, signal);
      const { runtimeEvents } = domain;
      const { quote, eventLog } = domain.quoted(reportData);
      const padded = new Uint8Array(Buffer.concat([quote, QUOTE_PADDING]));
      return {
        wire: wireFor(runtimeEvents),
        platform: {
          kind: 'gcp-tdx',
          quote: padded,
          eventLog,
          tpmQuote: vtpm.quote(createHash('sha256').update(padded).digest()),
        },
        stack: {
          kind: 'dstack',
          reportData: Uint8Array.from(reportData),
          runtimeEvents,
          config: vmConfigOf(options),
          reportDataPayload: null,
        },
      };
    },
    async emitEvent(name, payload, admit) {
      const event: RuntimeEvent = {
        event: name,
        payload: Uint8Array.from(payload),
        version: options.eventVersion ?? 1,
      };
      admit?.([...domain.runtimeEvents, event]);
      extend(event);
    },
  };
}
