import type { CollateralGetter } from '../../attestation/collateral.ts';
import type { Attestation, RuntimeEvent } from '../../attestation/evidence/attestation.ts';
import type { EvidenceOptions, EvidenceSource } from '../../attestation/evidence/evidence-source.ts';
import { attestationOf } from '../../attester/device-source.ts';
import { hex } from '../../lib/encoding/hex.ts';
import { bootEvents, type DevelopmentApp } from '../boot-events.ts';
import { createDevelopmentCollateralGetter, type TcbVerdict } from './tdx-collateral.ts';
import { createDevelopmentTdxPki, type DevelopmentTdxPki } from './tdx-pki.ts';
import { createDevelopmentQuoter, type TdxQuoteFormat } from './tdx-quote.ts';
import { DevelopmentTrustDomain, type TrustDomainOptions } from './trust-domain.ts';

export interface DevelopmentTdxOptions extends TrustDomainOptions {
  /** 32 bytes. */
  readonly seed: Uint8Array;
  /** Unix seconds; dates the collateral. */
  readonly clock: () => number;
  /** The provisioned application, or the exact run-time events to start with. */
  readonly app: DevelopmentApp | { readonly events: readonly RuntimeEvent[] };
  /** VmConfig JSON for the attestation's `config`; null for one that only names the image. */
  readonly vmConfig: string | null;
  /** Version of the events emitted here; 1 unless app-compose.json says otherwise. */
  readonly eventVersion?: 1 | 2;
  /** Another model of processor, 6 bytes, for which there is no collateral. */
  readonly fmspc?: Uint8Array;
  /** In place of the seed's, for another machine under the same root. */
  readonly pki?: DevelopmentTdxPki;
  /** `v4` by default. */
  readonly tdxQuoteFormat?: TdxQuoteFormat;
  /** TCB status and revocations in the platform's own collateral; up to date by default. */
  readonly tcb?: TcbVerdict;
}

/** A TDX machine whose quotes are signed by the development PKI of its seed. */
export interface DevelopmentTdx extends EvidenceSource {
  readonly variant: 'dstack-tdx';
  readonly development: true;
  readonly emitEvent: NonNullable<EvidenceSource['emitEvent']>;
  attest(reportData: Uint8Array, options?: EvidenceOptions): Promise<Attestation & { platform: { kind: 'tdx' } }>;
  /** Collateral for its quotes. */
  readonly collateral: CollateralGetter;
  /** Development root CA, DER. */
  readonly root: Uint8Array;
}

/** @throws TypeError for a seed, image hash or identity of the wrong length. */
export function createDevelopmentTdx(options: DevelopmentTdxOptions): DevelopmentTdx {
  const version = options.eventVersion ?? 1;
  const pki = options.pki ?? createDevelopmentTdxPki(options.seed, options.fmspc && { fmspc: options.fmspc });
  const domain = new DevelopmentTrustDomain(
    createDevelopmentQuoter(options.seed, pki, options.tdxQuoteFormat),
    options,
  );
  for (const event of firstEvents(options)) domain.extend(event);
  return {
    variant: 'dstack-tdx',
    development: true,
    root: pki.root,
    collateral: createDevelopmentCollateralGetter(pki, options.clock, options.tcb),
    nsmDocument: null,
    async attest(reportData, { signal } = {}) {
      checkRequest(reportData, signal);
      const platform = { kind: 'tdx', ...domain.quoted(reportData) } as const;
      return attestationOf(platform, reportData, domain.runtimeEvents, vmConfigOf(options));
    },
    async emitEvent(name, payload, admit) {
      const event: RuntimeEvent = { event: name, payload: Uint8Array.from(payload), version };
      admit?.([...domain.runtimeEvents, event]);
      domain.extend(event);
    },
  };
}

/** The events a machine starts with. @throws TypeError for an identity of the wrong length */
export function firstEvents({
  app,
  eventVersion = 1,
}: Pick<DevelopmentTdxOptions, 'app' | 'eventVersion'>): readonly RuntimeEvent[] {
  return 'events' in app ? app.events : bootEvents(app, eventVersion);
}

/** @throws TypeError unless `reportData` is 64 bytes; AbortError */
export function checkRequest(reportData: Uint8Array, signal: AbortSignal | undefined): void {
  if (reportData.length !== 64) throw new TypeError('reportData must be 64 bytes');
  signal?.throwIfAborted();
}

/** The attestation's `config`. */
export function vmConfigOf({ vmConfig, imageHash }: Pick<DevelopmentTdxOptions, 'vmConfig' | 'imageHash'>): string {
  return vmConfig ?? JSON.stringify({ os_image_hash: hex(imageHash) });
}
