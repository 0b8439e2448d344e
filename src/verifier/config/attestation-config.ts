import { z } from 'zod';
import { DEFAULT_AMD_KDS_URL } from '../../attestation/certificate-fetcher.js';
import { certificateHosts } from './certificate-hosts.js';
import { collateralKeys, withCollateralCache } from './collateral-config.js';
import { checkPccsPins } from './pccs-url.js';
import { amdKdsUrls, replacesRoots, rootCaTable } from './root-ca-config.js';
import { snpTcbRequirementsFile } from './sev-snp-config.js';
import { replaced } from '../../lib/config/unsupported.js';
import { camelCased } from '../../lib/config/values.js';

const pccs = z.array(z.url({ protocol: /^https?$/ }));

/** `core.attestation` of the KMS: trust anchors, and sources of the collateral that evidence is verified with. */
export const attestationTable = z
  .strictObject({
    insecure_allow_external_trust_anchors: z.boolean().default(false),
    urls: z
      .strictObject({
        pccs: z
          .union([z.string(), pccs.min(1).max(8)])
          .superRefine(checkPccsPins)
          .default(''),
        amd_kds: amdKdsUrls,
      })
      .prefault({}),
    root_ca: rootCaTable.prefault({}),
    /** For the CPUs that the policy has no minimum for. */
    sev_snp_tcb_requirements_file: snpTcbRequirementsFile.nullable().default(null),
    certificate_hosts: certificateHosts,
    allowed_collateral_hosts: replaced(
      'use core.attestation.certificate_hosts, whose entries are names, or "*." and a suffix',
    ),
    ...collateralKeys,
  })
  .refine((raw) => !replacesRoots(raw.root_ca) || raw.insecure_allow_external_trust_anchors, {
    path: ['root_ca'],
    error: 'needs core.attestation.insecure_allow_external_trust_anchors = true',
  });

export function trustOf(raw: z.infer<typeof attestationTable>) {
  const {
    urls,
    root_ca: rootCa,
    sev_snp_tcb_requirements_file: sevSnpTcbRequirements,
    allowed_collateral_hosts: _hosts,
    ...settings
  } = withCollateralCache(raw);
  return camelCased({
    ...settings,
    pccsUrls: typeof urls.pccs === 'string' ? [urls.pccs.trim()].filter((url) => url !== '') : urls.pccs,
    rootCa: camelCased(rootCa),
    amdKdsUrl: urls.amd_kds[0] ?? DEFAULT_AMD_KDS_URL,
    amdKdsUrls: urls.amd_kds,
    sevSnpTcbRequirements,
  });
}
