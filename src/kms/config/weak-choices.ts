import { acceptsOutdated, chosen } from '../../daemon/config/weak-choices.ts';
import type { KmsConfig } from './kms-config.ts';

const LONG_GRACE_SECONDS = 90 * 86_400;

/** The settings with which this KMS gives up a protection. */
export function kmsWeakChoices(kms: KmsConfig): string[] {
  const { appraisal, attestation, authApi: api, evidence, image } = kms;
  const isRemote = api.type === 'webhook' || api.type === 'chain';
  return chosen({
    'core.handover': kms.handover === 'insecure-always',
    'core.insecure_skip_self_authorization': !kms.enforceSelfAuthorization,
    'core.insecure_keys_without_proof': kms.insecureKeysWithoutProof,
    'core.insecure_join_unbound': kms.insecureJoinUnbound,
    'core.auth_api.insecure_allow_http': isRemote && api.insecureAllowHttp,
    'core.auth_api.insecure_allow_public_cas': isRemote && api.insecureAllowPublicCas,
    'core.auth_api.insecure_allow_few_providers': api.type === 'chain' && api.insecureAllowFewProviders,
    'core.image.insecure_allow_any_acpi_tables': image.insecureAnyAcpiTables.length > 0,
    'core.attestation.insecure_allow_external_trust_anchors': attestation.insecureAllowExternalTrustAnchors,
    'core.attestation.insecure_skip_amd_revocation': attestation.insecureSkipAmdRevocation,
    'core.audit.insecure_no_disk': kms.audit.insecureNoDisk,
    'core.evidence.source': evidence.source === 'development',
    'core.appraisal.accepted_tcb_statuses': acceptsOutdated(appraisal.acceptedTcbStatuses),
    'core.appraisal.accepted_advisory_ids': appraisal.acceptedAdvisoryIds === 'any',
    'core.appraisal.tcb_grace_period': appraisal.tcbGraceSeconds > LONG_GRACE_SECONDS,
  });
}
