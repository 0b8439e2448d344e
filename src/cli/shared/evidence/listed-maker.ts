// A root's file has come over plain HTTP or through other hands, and applications pin whatever is registered.
import { aggregatedMeasurement } from '../../../attestation/wire/aggregated-measurement.ts';
import { chosen } from '../../../daemon/config/weak-choices.ts';
import { hex } from '../../../lib/encoding/hex.ts';
import { isJsonObject } from '../../../lib/encoding/json-fields.ts';
import { CommandError } from '../../../lib/errors/command-error.ts';
import type { RootEvidenceOptions } from './root-options.ts';
import { type Trust, trustOfFile, VENDORS } from './trust.ts';
import { type AttestedRoot, NOT_VERIFIED, verifyRoot } from './verify-root.ts';

const FOR_A_RECOVERY =
  'Only to recover a root that you have verified before, and whose maker is retired, add --insecure-unverified';

/** The evidence in the JSON of a root's file, or of an answer to GetMeta; empty if it has none. */
export function attestationIn(json: unknown): string {
  if (!isJsonObject(json)) return '';
  const { attestation, bootstrap_info: ofBootstrap } = json;
  const text = attestation ?? (isJsonObject(ofBootstrap) ? ofBootstrap['attestation'] : '');
  return typeof text === 'string' ? text.replace(/^0x/, '') : '';
}

/**
 * Demands that a KMS which the policy lists has made these keys.
 * @param config the KMS's configuration or a fleet.toml, whose trust settings apply; null for the vendors' defaults
 * @param isListed asks the policy about a measurement, which is in hex
 * @throws CommandError REFUSED, or UNAVAILABLE if a vendor's service does not answer
 */
export async function demandListedMaker(
  root: AttestedRoot,
  config: string | null,
  options: RootEvidenceOptions,
  isListed: (measurement: string) => boolean | Promise<boolean>,
): Promise<void> {
  if (options.insecureUnverified === true) return;
  const refused = (reason: string): Error =>
    new CommandError('REFUSED', `${NOT_VERIFIED}: ${reason}. ${FOR_A_RECOVERY}`);
  // The measurement is not printed, since pasting it into the policy would give a forger's machine the root keys.
  const maker = hex(aggregatedMeasurement(Buffer.from(root.attestation, 'hex')));
  if (maker === '')
    throw refused('the file has no readable evidence. Give the file that you saved when the root was made');
  if (!(await isListed(maker))) throw refused('their evidence is not that of a KMS which the policy lists');
  await verifyRoot(trustOf(config, options), root, [maker]).catch((error: unknown) => {
    if (!(error instanceof CommandError) || config !== null) throw error;
    throw new CommandError(error.code, `${error.message}. To trust what your KMS trusts, give its --config`);
  });
}

function trustOf(config: string | null, options: RootEvidenceOptions): Trust {
  const base = config === null ? VENDORS : trustOfFile(config);
  const { root, accept = [] } = options;
  return {
    ...base,
    anchors: root ?? base.anchors,
    collateral: options.collateral ?? base.collateral,
    knownMeasurements: options.knownMeasurements ?? base.knownMeasurements ?? null,
    gcpPcr0: options.gcpPcr0 ?? base.gcpPcr0 ?? [],
    gcpProjects: options.gcpProject ?? base.gcpProjects,
    accept: [
      ...base.accept,
      ...accept.flatMap((names) => names.split(',')),
      ...chosen({ simulated: root !== undefined }),
    ],
  };
}
