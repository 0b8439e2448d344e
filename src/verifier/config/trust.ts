import { amdProductOfRoot } from '../../attestation/roots/amd-roots.ts';
import { vendorRoots } from '../../attestation/roots/vendor-roots.ts';
import { NO_SNP_ROOTS, type TrustRoots } from '../../attestation/trust-roots.ts';
import { MAX_ROOT_BYTES } from '../../lib/encoding/file-sizes.ts';
import { readConfiguredFile } from '../../lib/config/load-file.ts';
import type { RootFiles } from './root-ca-config.ts';
import type { Log } from '../../lib/log/log.ts';
import { readRoot } from '../../attestation/roots/given-roots.ts';

/**
 * The vendors' trust anchors, except those the operator replaced. Naming any SEV-SNP root limits trust to the
 * product lines that are named.
 * @param builtInAmdRoots false to trust only the SEV-SNP roots that are named
 * @throws ConfigError, VerifyInputError for a file that holds no certificate
 */
export function trustRoots(files: RootFiles, log: Log, builtInAmdRoots: boolean): TrustRoots {
  const vendor = vendorRoots();
  const namesSnpRoot = (files.sevSnpGenoa ?? files.sevSnpMilan ?? files.sevSnpTurin) !== null;
  const amd = builtInAmdRoots && !namesSnpRoot ? vendor.sevSnp : NO_SNP_ROOTS;
  const from = <T>(path: string | null, usual: T, name: string): Uint8Array | T => {
    if (path === null) return usual;
    const root = readRoot(readConfiguredFile(path, MAX_ROOT_BYTES), path);
    if (name !== `SEV-SNP ${amdProductOfRoot(root)}`)
      log.warn({ path }, `the ${name} trust anchor is not the vendor's: evidence need not come from hardware`);
    return root.raw;
  };
  return {
    tdx: from(files.tdx, vendor.tdx, 'TDX'),
    nitroEnclave: from(files.awsNitroEnclave, vendor.nitroEnclave, 'Nitro Enclave'),
    nitroTpm: from(files.awsNitroTpm, vendor.nitroTpm, 'NitroTPM'),
    gcpTpm: from(files.gcpTpm, vendor.gcpTpm, 'GCP vTPM'),
    sevSnp: {
      Genoa: from(files.sevSnpGenoa, amd.Genoa, 'SEV-SNP Genoa'),
      Milan: from(files.sevSnpMilan, amd.Milan, 'SEV-SNP Milan'),
      Turin: from(files.sevSnpTurin, amd.Turin, 'SEV-SNP Turin'),
    },
  };
}
