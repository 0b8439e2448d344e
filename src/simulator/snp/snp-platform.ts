import { vmConfigFields } from '../../attestation/evidence/vm-config.ts';
import { snpLaunchDigest } from '../../attestation/launch/snp-digest.ts';
import { parseSnpMeasurement } from '../../attestation/launch/snp-document.ts';
import { mrConfigHostData, mrConfigText } from '../../attestation/sev-snp/mr-config.ts';
import type { SnpReportVersion } from '../../attestation/sev-snp/report.ts';
import type { EvidenceSource } from '../../attestation/evidence/evidence-source.ts';
import { attestationOf } from '../../attester/device-source.ts';
import { hex } from '../../lib/encoding/hex.ts';
import type { DevelopmentApp } from '../boot-events.ts';
import { type SnpCertificateForm, snpCertificateChain } from './snp-certificates.ts';
import { snpLaunchDigest as undescribedDigest } from './snp-machine.ts';
import { createDevelopmentSnpPki, type DevelopmentSnpPki, type SnpPkiOptions } from './snp-pki.ts';
import { DEFAULT_POLICY, signSnpReport } from './snp-report.ts';
import { checkRequest, type DevelopmentTdxOptions, vmConfigOf } from '../tdx/tdx-platform.ts';

export interface DevelopmentSnpOptions extends SnpPkiOptions, Pick<DevelopmentTdxOptions, 'seed' | 'vmConfig'> {
  /** The application the host launches the guest for. The report is bound to it; nothing is measured later. */
  readonly app: DevelopmentApp;
  /** OS image hash, 32 bytes; determines the launch digest. */
  readonly imageHash: Uint8Array;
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
      checkRequest(reportData, signal);
      const report = await signSnpReport({ ...launch, reportData }, pki);
      return attestationOf({ kind: 'sev-snp', report, certChain, mrConfig }, reportData, [], config);
    },
  };
}

/**
 * The MrConfig document a host passes to a guest at launch (notes/attestation.md section 5.5).
 * @throws TypeError for an identity of the wrong length
 */
export function mrConfigDocument({ appId, composeHash, instanceId, keyProvider, appEpoch }: DevelopmentApp): string {
  if (appId.length !== 20) throw new TypeError('appId must be 20 bytes');
  if (composeHash.length !== 32) throw new TypeError('composeHash must be 32 bytes');
  if (instanceId.length !== 20 && instanceId.length !== 0) throw new TypeError('instanceId must be 20 bytes or empty');
  const { name, id } = keyProvider ?? { name: 'none', id: '' };
  const keyProviderId = Buffer.from(id, 'hex');
  return mrConfigText({
    appEpoch: appEpoch ?? null,
    appId,
    composeHash,
    instanceId,
    initScriptHashes: null,
    keyProvider: name,
    keyProviderId,
  });
}

interface SnpBoot {
  /** Launch digest, 48 bytes. */
  readonly measurement: Uint8Array;
  /** The VM configuration as the guest sees it. */
  readonly config: string;
}

/**
 * Launches a simulated guest. If the VM configuration has the measurement document of the image, the guest measures
 * what that describes, and the host puts `mr_config` beside it, as dstack's VMM does.
 * @throws AppraisalError, VerificationError for a document that no verifier could use
 */
export function snpBoot(imageHash: Uint8Array, vmConfig: string, mrConfig: string): SnpBoot {
  const document = vmConfigFields(vmConfig).optionalString('sev_snp_measurement');
  if (document === null) return { measurement: undescribedDigest(imageHash), config: vmConfig };
  const { image, machine } = parseSnpMeasurement(document, hex(imageHash));
  return {
    measurement: snpLaunchDigest(image, machine),
    config: JSON.stringify({ ...(JSON.parse(vmConfig) as object), mr_config: mrConfig }),
  };
}
