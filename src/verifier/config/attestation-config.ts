import { z } from 'zod';
import { DEFAULT_AMD_KDS_URL } from '../../attestation/certificate-fetcher.ts';
import { certificateHosts } from './certificate-hosts.ts';
import { collateralKeys, withCollateralCache } from './collateral-config.ts';
import { checkPccsPins } from './pccs-url.ts';
import { amdKdsUrls, replacesRoots, rootCaTable } from './root-ca-config.ts';
import { snpTcbRequirementsFile } from './sev-snp-config.ts';
import { replaced } from '../../lib/config/unsupported.ts';
import { camelCased } from '../../lib/config/values.ts';

const pccs = z.array(z.url({ protocol: /^https?$/ }));

/** `core.attestation` of the KMS: trust anchors, and sources of the collateral that evidence is verified with. */
export const attestationTable = z
  .strictObject({
    /** Must be `true` for any `root_ca` other than AMD's own. */
    insecure_allow_external_trust_anchors: z.boolean().default(false),
    urls: z
      .strictObject({
        /**
         * The service for Intel's collateral, or a list that is tried in order. `#sha256=<fingerprint>` at the end of
         * an address [pins its certificate](docs/guides/collateral.md#a-pccs-with-a-self-signed-certificate).
         */
        pccs: z
          .union([z.string(), pccs.min(1).max(8)])
          .superRefine(checkPccsPins)
          .default(''),
        /** The service for AMD's certificates, or a list of up to 8. */
        amd_kds: amdKdsUrls,
      })
      .prefault({}),
    root_ca: rootCaTable.prefault({}),
    /** A file with the [minimum firmware](docs/guides/sev-snp.md#minimum-firmware) on SEV-SNP. */
    sev_snp_tcb_requirements_file: snpTcbRequirementsFile.nullable().default(null),
    /** The hosts that URLs in vTPM certificates may point to. With an empty list, nothing is fetched. */
    certificate_hosts: certificateHosts,
    /** This key of upstream stops the start. Replace it with `certificate_hosts`. */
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
