import { chmodSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import type { SnpProduct } from '../attestation/sev-snp/product.ts';
import type { TrustRoots } from '../attestation/trust-roots.ts';
import { DEVELOPMENT_ROOT_FILES } from '../lib/config/development-root-files.ts';
import { certificatePem } from '../lib/x509/pem.ts';
import { createDevelopmentNitroPki } from './nitro/nitro-pki.ts';
import { developmentSnpRoot } from './snp/snp-pki.ts';
import { createDevelopmentTdxPki } from './tdx/tdx-pki.ts';
import { createDevelopmentTpmPki } from './tpm/tpm-pki.ts';

/** One root of every kind, and one for each of AMD's product lines. */
export interface DevelopmentRoots extends TrustRoots {
  readonly sevSnp: Readonly<Record<SnpProduct, Uint8Array>>;
}

/**
 * Trust anchors that verify the evidence of `seed`, DER. A verifier has them only when its operator names them and sets
 * `insecure_allow_external_trust_anchors` (notes/attestation.md section 10).
 * @throws TypeError unless `seed` is 32 bytes
 */
export function developmentRoots(seed: Uint8Array): DevelopmentRoots {
  const aws = createDevelopmentNitroPki(seed).root;
  return {
    tdx: createDevelopmentTdxPki(seed).root,
    nitroEnclave: aws,
    nitroTpm: aws,
    gcpTpm: createDevelopmentTpmPki(seed).root,
    sevSnp: {
      Genoa: developmentSnpRoot(seed, 'Genoa'),
      Milan: developmentSnpRoot(seed, 'Milan'),
      Turin: developmentSnpRoot(seed, 'Turin'),
    },
  };
}

export { DEVELOPMENT_ROOT_FILES };
export type DevelopmentRootKey = keyof typeof DEVELOPMENT_ROOT_FILES;
export type DevelopmentRootFile = (typeof DEVELOPMENT_ROOT_FILES)[DevelopmentRootKey];

/** The development roots as PEM texts by file name. */
export function developmentRootFiles(seed: Uint8Array): Readonly<Record<DevelopmentRootFile, string>> {
  const { tdx, nitroEnclave, gcpTpm, sevSnp } = developmentRoots(seed);
  return {
    'tdx-root.pem': certificatePem(tdx),
    'nitro-enclave-root.pem': certificatePem(nitroEnclave),
    'gcp-tpm-root.pem': certificatePem(gcpTpm),
    'sev-snp-genoa-root.pem': certificatePem(sevSnp.Genoa),
    'sev-snp-milan-root.pem': certificatePem(sevSnp.Milan),
    'sev-snp-turin-root.pem': certificatePem(sevSnp.Turin),
  };
}

/**
 * Writes the PEM files into the existing directory `dir`, mode 0644, for a verifier's `root_ca` settings.
 * @throws Error of node:fs; TypeError unless `seed` is 32 bytes
 */
export function writeDevelopmentRoots(dir: string, seed: Uint8Array): void {
  for (const [file, pem] of Object.entries(developmentRootFiles(seed))) {
    writeFileSync(join(dir, file), pem);
    chmodSync(join(dir, file), 0o644); // independent of the umask and of an older file's mode
  }
}
