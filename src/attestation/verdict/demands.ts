// Every verdict makes these demands. Each is met by a check that has passed, or waived by a name that the verifier accepts.
import { AppraisalError } from '../../lib/errors/appraisal-error.ts';
import { CollateralError } from '../../lib/errors/collateral-error.ts';
import type { Waiver } from './accepted-names.ts';
import { checkOf, type Findings, isEnclave, isSevSnp, notAttestedConnection } from './check.ts';
import type { Need } from './input-names.ts';
import { LOCAL_PROVIDER } from './kms.ts';
import type { Asked } from './rows.ts';
import type { Check, CheckName, Refusal } from './verdict.ts';

/** A demand that is not met, and what would meet it: an input, or else a name to accept. */
export interface Unmet {
  readonly name: CheckName;
  readonly refusal: Refusal;
  readonly need?: Need;
  readonly waiver?: Waiver;
}

interface Demand {
  readonly refuse: (reason: string) => Refusal;
  readonly reason: string;
  readonly need?: Need;
  readonly waiver?: Waiver;
}

type Found = Pick<Findings, 'checks' | 'details'>;

/**
 * Finds the demanded checks that were not made, and each warning that was not accepted by name. The appraisal has already
 * refused firmware that was not.
 */
export function unmetDemands(found: Found, accepted: readonly string[], asked: Asked): readonly Unmet[] {
  if (checkOf(found.checks, 'hardware').refusal !== null) return [];
  return found.checks.flatMap((check) => {
    const demand = check.refusal === null ? demandOn(check, found, asked) : null;
    if (demand === null || accepted.some((name) => name === demand.waiver)) return [];
    const { refuse, reason, ...ways } = demand;
    const isOnlyWay = ways.waiver !== undefined && ways.need === undefined;
    return {
      name: check.name,
      refusal: refuse(isOnlyWay ? `${reason}, and "${ways.waiver}" is not accepted` : reason),
      ...ways,
    };
  });
}

/** Fails the check of each demand that is not met. */
export function withUnmet(checks: readonly Check[], unmet: readonly Unmet[]): readonly Check[] {
  return checks.map((check) => {
    const refusal = unmet.find(({ name }) => name === check.name)?.refusal;
    return refusal === undefined ? check : { ...check, tier: 'contraindicated', refusal };
  });
}

function demandOn({ name, tier, value }: Check, { checks, details }: Found, asked: Asked): Demand | null {
  if (name === 'report-data') return tier === 'none' || asked === 'nothing' ? freshness(checks) : null;
  if (tier === 'affirming') return null;
  const hasMachine = checkOf(checks, 'hardware').tier !== 'none';
  const hasApplication = isEnclave(checks) || checkOf(checks, 'application-measured').tier === 'affirming';
  switch (name) {
    case 'compose-hash':
      if (isEnclave(checks)) return null;
      return hasApplication
        ? { ...lacks('code', 'no compose file is expected, so this may be any application'), waiver: 'any-application' }
        : waivable('any-application', missing, 'this evidence names no application');
    case 'os-image-hash':
      if (tier !== 'none') return { refuse: warned, reason: 'the ACPI tables of the machine were not checked' };
      return hasApplication
        ? {
            ...lacks('image', 'no OS image is expected, and another image can claim any application'),
            waiver: 'any-os-image',
          }
        : waivable('any-os-image', missing, 'no OS image is expected');
    case 'platform':
      return {
        refuse: otherPlatform,
        reason: `the evidence is of ${String(value)}, which is not expected`,
        need: 'platform',
      };
    case 'gcp-project':
      return lacks(
        'project',
        "no Google Cloud project is expected, and another OS in anybody's project can claim this image",
      );
    case 'kms-root':
      if (tier === 'none') return null;
      if (value === LOCAL_PROVIDER)
        return waivable(
          'unpinned-kms',
          missing,
          'the compose file pins no local key provider, so the host may run its own',
        );
      if (value === null)
        return waivable('unpinned-kms', missing, 'the machine pins no KMS root, so its host may have chosen the KMS');
      return {
        ...lacks('KMS root', "no KMS is expected or pinned, so the keys may be from the host's"),
        waiver: 'unpinned-kms',
      };
    case 'image-type':
      if (tier === 'none') return null;
      return waivable('development-image', warned, 'the machine runs a development image, which lets the host log in');
    case 'storage-encrypted':
      return waivable('unencrypted-disk', warned, "the machine's disk is not encrypted");
    case 'vendor-root':
      return waivable('simulated', simulated, "the evidence is signed under a root that is not the vendor's");
    case 'debug-disabled':
      return hasMachine
        ? waivable('nitro-tpm', warned, "a NitroTPM does not say who can read the machine's memory")
        : null;
    case 'tcb-status':
      // AWS publishes no status. AMD publishes none either, but a verifier can give a minimum, and with one the check
      // passes or fails. An accepted `OutOfDate` does not stand in for it.
      if (!isSevSnp(checks)) return null;
      return {
        ...waivable('unchecked-firmware', unchecked, 'no minimum firmware for SEV-SNP is given'),
        need: 'minimum',
      };
    case 'revocation':
      return {
        ...waivable('unchecked-revocation', unavailable, 'no current revocation list of AMD is available'),
        need: 'revocation list',
      };
    case 'connection':
      // The row says so where the verifier cannot check it.
      if (value === 'not-seen') return null;
      return waivable(
        value === 'key-of-ingress' ? 'ingress' : 'forwarded',
        notAttestedConnection,
        String(details.connection),
      );
    // Advisories were named to the appraisal, and deviations of GPUs to their check. The issuer of a certificate proves
    // nothing, since no root is trusted for it. The verifier has named the time itself.
    case 'advisories':
    case 'gpus':
    case 'certificate':
    case 'time':
      return null;
    default:
      return tier === 'none' ? null : { refuse: warned, reason: `the check ${name} gave a warning` };
  }
}

function freshness(checks: readonly Check[]): Demand {
  const waiver = IN_PLACE_OF_CHALLENGE[String(checkOf(checks, 'binding').value)];
  const reason = 'the evidence answers no challenge of yours, so it may be an old recording';
  return waiver === undefined
    ? { ...lacks('challenge', reason), waiver: 'recording' }
    : waivable(waiver, missing, reason);
}

/** By what the evidence was made for. */
const IN_PLACE_OF_CHALLENGE: Readonly<Record<string, Waiver>> = {
  'KMS root keys': 'root-keys',
  'certificate key': 'certificate-key',
  'list of certificates': 'certificate-key',
};

const lacks = (need: Need, reason: string): Demand => ({ refuse: missing, reason, need });
const waivable = (waiver: Waiver, refuse: Demand['refuse'], reason: string): Demand => ({ refuse, reason, waiver });

const missing = (reason: string): Refusal => new AppraisalError('EXPECTATION_MISSING', reason);
const otherPlatform = (reason: string): Refusal => new AppraisalError('PLATFORM_MISMATCH', reason);
const simulated = (reason: string): Refusal => new AppraisalError('SIMULATED_HARDWARE', reason);
const unchecked = (reason: string): Refusal => new AppraisalError('TCB_STATUS_NOT_ACCEPTED', reason);
const warned = (reason: string): Refusal => new AppraisalError('WARNING_NOT_ACCEPTED', reason);
const unavailable = (reason: string): Refusal => new CollateralError('COLLATERAL_UNAVAILABLE', reason);
