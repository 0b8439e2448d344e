// The options of the commands that register a root.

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
