import type { SnpReportVersion } from '../../attestation/sev-snp/report.js';
import { mrConfigHostData } from '../../attestation/sev-snp/mr-config.js';
import type { EvidenceSource } from '../../attestation/evidence/evidence-source.js';
import { attestationOf } from '../../attester/device-source.js';
import type { DevelopmentApp } from '../boot-events.js';
import { mrConfigDocument } from '../mr-config.js';
import { snpBoot } from './snp-boot.js';
import { type SnpCertificateForm, snpCertificateChain } from './snp-certificates.js';
import { createDevelopmentSnpPki, type DevelopmentSnpPki, type SnpPkiOptions } from './snp-pki.js';
import { DEFAULT_POLICY, signSnpReport } from './snp-report.js';
import { vmConfigOf } from '../tdx/tdx-platform.js';

export interface DevelopmentSnpOptions extends SnpPkiOptions {
  /** 32 bytes. */
  readonly seed: Uint8Array;
  /** The application the host launches the guest for. The report is bound to it; nothing is measured later. */
  readonly app: DevelopmentApp;
  /** OS image hash, 32 bytes; determines the launch digest. */
  readonly imageHash: Uint8Array;
  /** VmConfig JSON for the attestation's `config`; null for one that only names the image. */
  readonly vmConfig: string | null;
  /** Form of the certificates in the evidence; by default none, so that verifiers ask the key service. */
  readonly certificates?: SnpCertificateForm;
  readonly reportVersion?: SnpReportVersion | undefined;
  /** Guest policy; bit 19, for example, lets the host debug the guest. */
  readonly policy?: bigint;
}

/** An SEV-SNP guest whose reports are signed by the development PKI of its seed. */
export interface DevelopmentSnp extends EvidenceSource {
  readonly variant: 'dstack-amd-sev-snp';
  readonly development: true;
  readonly pki: DevelopmentSnpPki;
  /** Development root of its product line, DER. */
  readonly root: Uint8Array;
}

/** @throws TypeError for a seed, image hash or identity of the wrong length. */
export function createDevelopmentSnp(options: DevelopmentSnpOptions): DevelopmentSnp {
  const { seed, app, imageHash, certificates = 'none', reportVersion = 3, policy = DEFAULT_POLICY } = options;
  if (imageHash.length !== 32) throw new TypeError('imageHash must be 32 bytes');
  const pki = createDevelopmentSnpPki(seed, options);
  const mrConfig = mrConfigDocument(app);
  const { measurement, config } = snpBoot(imageHash, vmConfigOf(options), mrConfig);
  const launch = { version: reportVersion, policy, measurement, hostData: mrConfigHostData(mrConfig) };
  const certChain = snpCertificateChain(pki, certificates);
  return {
    variant: 'dstack-amd-sev-snp',
    development: true,
    pki,
    root: pki.root,
    nsmDocument: null,
    emitEvent: null,
    async attest(reportData, { signal } = {}) {
      if (reportData.length !== 64) throw new TypeError('reportData must be 64 bytes');
      signal?.throwIfAborted();
      const report = await signSnpReport({ ...launch, reportData }, pki);
      return attestationOf({ kind: 'sev-snp', report, certChain, mrConfig }, reportData, [], config);
    },
  };
}
