import { z } from 'zod';
import { DEFAULT_AMD_KDS_URL } from '../../attestation/certificate-fetcher.js';
import type { SnpTcbRequirements } from '../../attestation/sev-snp/tcb-requirements.js';
import { certificateHosts } from './certificate-hosts.js';
import { type CollateralCacheConfig, collateralCacheOf, collateralKeys } from './collateral-config.js';
import { amdKdsUrls, replacesRoots, rootCaTable, type RootFiles, rootFilesOf } from './root-ca-config.js';
import { snpTcbRequirementsFile } from './sev-snp-config.js';
import { replaced } from '../../lib/config/unsupported.js';

/** Trust anchors, and sources of the collateral that evidence is verified with. */
export interface TrustConfig {
  readonly insecureAllowExternalTrustAnchors: boolean;
  readonly pccsUrls: readonly string[];
  /** Recorded collateral instead of the network; null for the network. */
  readonly collateralFile: string | null;
  readonly collateralCache: CollateralCacheConfig;
  /** Certificate files that replace vendor roots; null keeps the vendor's. */
  readonly rootCa: RootFiles;
  readonly amdKdsUrl: string;
  /** The same, then those that are asked when it does not deliver. */
  readonly amdKdsUrls: readonly string[];
  /** For the CPUs that the policy has no minimum for. */
  readonly sevSnpTcbRequirements: SnpTcbRequirements;
  /** Hosts that URLs inside certificates are fetched from: names, or `*.` and a suffix. */
  readonly certificateHosts: readonly string[];
}

const pccs = z.array(z.url({ protocol: /^https?$/ }));

/** `core.attestation` of the KMS. */
export const attestationTable = z
  .strictObject({
    insecure_allow_external_trust_anchors: z.boolean().default(false),
    urls: z
      .strictObject({ pccs: z.union([z.string(), pccs.min(1).max(8)]).default(''), amd_kds: amdKdsUrls })
      .prefault({}),
    root_ca: rootCaTable.prefault({}),
    sev_snp_tcb_requirements_file: snpTcbRequirementsFile.nullable().default(null),
    certificate_hosts: certificateHosts,
    allowed_collateral_hosts: replaced(
      'use core.attestation.certificate_hosts, whose entries are names, or "*." and a suffix',
    ),
    ...collateralKeys,
  })
  .superRefine(({ root_ca: rootCa, insecure_allow_external_trust_anchors: isAllowed }, context) => {
    if (replacesRoots(rootCa) && !isAllowed)
      context.addIssue({
        code: 'custom',
        path: ['root_ca'],
        message: 'needs core.attestation.insecure_allow_external_trust_anchors = true',
      });
  });

export function trustOf(raw: z.infer<typeof attestationTable>): TrustConfig {
  const { pccs: urls } = raw.urls;
  return {
    insecureAllowExternalTrustAnchors: raw.insecure_allow_external_trust_anchors,
    pccsUrls: typeof urls === 'string' ? [urls.trim()].filter((url) => url !== '') : urls,
    collateralFile: raw.collateral_file,
    collateralCache: collateralCacheOf(raw),
    rootCa: rootFilesOf(raw.root_ca),
    amdKdsUrl: raw.urls.amd_kds[0] ?? DEFAULT_AMD_KDS_URL,
    amdKdsUrls: raw.urls.amd_kds,
    sevSnpTcbRequirements: raw.sev_snp_tcb_requirements_file,
    certificateHosts: raw.certificate_hosts,
  };
}
