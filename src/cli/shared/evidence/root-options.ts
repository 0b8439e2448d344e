// The options of the commands that register a root.
import type { Command } from 'commander';
import { readGcpProject } from '../../../attestation/platform-rules.js';
import { optionValue, several } from '../../option-values.js';

/** Each of these takes the place of a setting of the KMS, except that `accept` adds to its settings. */
export interface RootEvidenceOptions {
  readonly collateral?: string;
  readonly root?: readonly string[];
  readonly knownMeasurements?: string;
  readonly gcpPcr0?: readonly string[];
  readonly gcpProject?: readonly string[];
  readonly accept?: readonly string[];
  readonly insecureUnverified?: boolean;
}

export const TRUST_OPTIONS = ['collateral', 'root', 'knownMeasurements', 'gcpPcr0', 'gcpProject', 'accept'] as const;

const projectArgument = optionValue(readGcpProject);

export function addRootEvidenceOptions(command: Command): Command {
  return command
    .optionsGroup("To verify the root's evidence (default: the settings of --config; lists may be repeated):")
    .option('--collateral <path>', 'a file or directory of `dstack collateral fetch`, instead of the network')
    .option('--root <file>', "a trust anchor instead of the vendor's, for simulated hardware", several)
    .option('--known-measurements <file>', 'launch measurements of OS images')
    .option('--gcp-pcr0 <hex>', "firmware on GCP other than Google's", several)
    .option('--gcp-project <number>', 'a Google Cloud project of your KMSs', (text, before?: readonly string[]) =>
      several(projectArgument(text), before),
    )
    .option('--accept <name>', 'a TCB status, an advisory or another finding, as for `dstack verify`', several)
    .option('--insecure-unverified', 'verify nothing: for a recovery, once the KMS that made the root is retired');
}
