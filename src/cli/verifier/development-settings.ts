import { basename } from 'node:path';
import { readRoot } from '../../attestation/roots/given-roots.ts';
import { MAX_ROOT_BYTES } from '../../lib/encoding/file-sizes.ts';
import { DEVELOPMENT_ROOT_FILES } from '../../lib/config/development-root-files.ts';
import { readConfiguredFile } from '../../lib/config/load-file.ts';
import { developmentSystem } from '../shared/development/system-file.ts';

/**
 * For `dstack verifier --dev`: the settings that trust what `dstack verify --dev` trusts, and the roots of the simulated
 * GPUs, which no setting can name.
 * @throws CommandError USAGE without a development system; ConfigError
 */
export function developmentVerifier(): { readonly settings: object; readonly gpuRoots: readonly Uint8Array[] } {
  const { roots, collateral, knownMeasurements, gcpPcr0 } = developmentSystem().verification;
  const named = Object.entries(DEVELOPMENT_ROOT_FILES).flatMap(([key, file]) =>
    roots.filter((path) => basename(path) === file).map((path) => [key, path] as const),
  );
  const ofGpus = roots.filter((path) => !named.some(([, other]) => other === path));
  return {
    settings: {
      image_download_url: '',
      attestation: {
        insecure_allow_external_trust_anchors: true,
        root_ca: Object.fromEntries(named),
        collateral_file: collateral,
      },
      image: { known_measurements: knownMeasurements, gcp_pcr0: gcpPcr0 },
    },
    gpuRoots: ofGpus.map((path) => readRoot(readConfiguredFile(path, MAX_ROOT_BYTES), path).raw),
  };
}
