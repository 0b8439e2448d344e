// Most tests are about one check, on evidence that cannot meet the other demands of a verdict: a recording, or a quote
// alone. They waive those demands by name. The tests of the demands themselves never use this file.
import { PLATFORMS } from '../../../src/attestation/tee-variant.ts';
import type { Waiver } from '../../../src/attestation/verdict/accepted-names.ts';
import type { Expected } from '../../../src/attestation/verdict/options.ts';
import type { VerifyCommandOptions } from '../../../src/cli/verify/command.ts';
import { DEVELOPMENT_GCP_PROJECT } from '../../../src/simulator/tpm/tpm-pki.ts';

export const OTHER_DEMANDS: readonly Waiver[] = [
  'simulated',
  'recording',
  'root-keys',
  'certificate-key',
  'any-application',
  'any-os-image',
  'unpinned-kms',
  'unchecked-firmware',
  'unchecked-revocation',
  'nitro-tpm',
];

export const ANYWHERE = { platforms: PLATFORMS, gcpProjects: [DEVELOPMENT_GCP_PROJECT] };

/** The same on a command line, for every platform but GCP. */
export const ONE_CHECK: readonly string[] = [
  `--accept=${OTHER_DEMANDS.join()}`,
  ...PLATFORMS.filter((name) => name !== 'gcp-tdx').map((name) => `--platform=${name}`),
];

/** Options of the library or the Verifier. Those that have `accept` stay as they are. */
export function oneCheck<T extends object>(options: T & { accept?: readonly string[]; expected?: Expected }): T {
  if (options.accept !== undefined) return options;
  const { expected = {} } = options;
  const hasPlace = 'platforms' in expected || 'gcpProjects' in expected;
  return { ...options, accept: OTHER_DEMANDS, expected: hasPlace ? expected : { ...ANYWHERE, ...expected } };
}

/** Options of the command. Those that have `accept` or an expect file stay as they are. */
export function oneCheckOfCommand<T extends Partial<VerifyCommandOptions>>(options: T): T {
  if ((options.accept ?? options.expect) !== undefined) return options;
  const hasPlace = (options.platform ?? options.gcpProject) !== undefined;
  const place = hasPlace ? {} : { platform: ANYWHERE.platforms, gcpProject: ANYWHERE.gcpProjects };
  return { ...options, ...place, accept: OTHER_DEMANDS };
}

/** The same as fields of a request to the Verifier. */
export const ONE_CHECK_FIELDS = {
  accept: [...OTHER_DEMANDS],
  platforms: { anyOf: [...PLATFORMS] },
  gcpProjects: { anyOf: ANYWHERE.gcpProjects },
};
