import { AppraisalError } from '../../lib/errors/appraisal-error.js';
import { CollateralError } from '../../lib/errors/collateral-error.js';
import type { Waiver } from './accepted-names.js';
import { checkOf, isEnclave, notAttestedConnection } from './check.js';
import type { Asked } from './rows.js';
import type { Check, Refusal } from './verdict.js';

/**
 * Fails the checks that a strict verdict demands and that were not made, and each warning that was not accepted by name.
 * The appraisal has already refused firmware that was not.
 */
export function strictChecks(checks: readonly Check[], accepted: readonly string[], asked: Asked): readonly Check[] {
  const isGenuine = checkOf(checks, 'hardware').refusal === null;
  return checks.map((check) => {
    const refusal = isGenuine && check.refusal === null ? refusalOf(check, checks, accepted, asked) : null;
    return refusal === null ? check : { ...check, tier: 'contraindicated', refusal };
  });
}

function refusalOf(check: Check, checks: readonly Check[], accepted: readonly string[], asked: Asked): Refusal | null {
  const { name, tier } = check;
  const unless = (waiver: Waiver, refuse: (reason: string) => Refusal, reason: string): Refusal | null =>
    accepted.includes(waiver) ? null : refuse(`${reason}, and "${waiver}" is not accepted`);
  if (name === 'report-data' && (tier === 'none' || asked === 'nothing')) {
    const waiver = IN_PLACE_OF_CHALLENGE[String(checkOf(checks, 'binding').value)];
    const reason = 'the evidence answers no challenge of yours, so it may be an old recording';
    return waiver === undefined ? missing(reason) : unless(waiver, missing, reason);
  }
  if (tier === 'affirming') return null;
  switch (name) {
    case 'compose-hash':
      return isEnclave(checks) ? null : missing('no compose file is expected, so this may be any application');
    case 'os-image-hash':
      return tier === 'none'
        ? missing('no OS image is expected, and another image can claim any application')
        : warned('the ACPI tables of the machine were not checked');
    case 'image-type':
      if (tier === 'none') return null;
      return unless('development-image', warned, 'the machine runs a development image, which lets the host log in');
    case 'storage-encrypted':
      return unless('unencrypted-disk', warned, "the machine's disk is not encrypted");
    case 'vendor-root':
      return unless('simulated', simulated, "the evidence is signed under a root that is not the vendor's");
    case 'debug-disabled':
      // Evidence of GPUs alone has no machine, and fails for that.
      if (checkOf(checks, 'hardware').tier === 'none') return null;
      return unless('nitro-tpm', warned, "a NitroTPM does not say who can read the machine's memory");
    case 'tcb-status':
      // AWS publishes no status. AMD publishes none either, but a verifier can give a minimum, and with one the check
      // passes or fails. An accepted `OutOfDate` does not stand in for it.
      if (!String(checkOf(checks, 'hardware').value).endsWith('sev-snp')) return null;
      return unless('unchecked-firmware', unchecked, 'no minimum firmware for SEV-SNP is given');
    case 'revocation':
      return unless('unchecked-revocation', unavailable, 'no current revocation list of AMD is available');
    case 'connection':
      if (tier === 'none') return null;
      if (check.value === 'key-of-ingress')
        return unless('ingress', notAttestedConnection, "only the files of dstack-ingress name the server's TLS key");
      return unless('forwarded', notAttestedConnection, "the server's TLS key is not attested as this machine's");
    // Advisories were named to the appraisal, and deviations of GPUs to their check. The issuer of a certificate proves
    // nothing, since no root is trusted for it. The verifier has named the time itself.
    case 'advisories':
    case 'gpus':
    case 'certificate':
    case 'time':
      return null;
    default:
      return tier === 'none' ? null : warned(`the check ${name} gave a warning`);
  }
}

/** By what the evidence was made for. */
const IN_PLACE_OF_CHALLENGE: Readonly<Record<string, Waiver>> = {
  'KMS root keys': 'root-keys',
  'certificate key': 'certificate-key',
  'list of certificates': 'certificate-key',
};

const missing = (reason: string): Refusal => new AppraisalError('EXPECTATION_MISSING', reason);
const simulated = (reason: string): Refusal => new AppraisalError('SIMULATED_HARDWARE', reason);
const unchecked = (reason: string): Refusal => new AppraisalError('TCB_STATUS_NOT_ACCEPTED', reason);
const warned = (reason: string): Refusal => new AppraisalError('WARNING_NOT_ACCEPTED', reason);
const unavailable = (reason: string): Refusal => new CollateralError('COLLATERAL_UNAVAILABLE', reason);
