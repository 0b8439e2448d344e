import type { KmsConfig } from './kms-config.ts';

/** True when evidence, the KMS's own or that of its callers, need not come from hardware. */
export function trustsSimulatedHardware({ attestation, evidence }: KmsConfig): boolean {
  return attestation.insecureAllowExternalTrustAnchors || evidence.source === 'development';
}
