// Says what to give so that a second try meets every demand. No step repeats a hash, a root or a project of the evidence,
// since pasting one would make any machine pass.
import { isAdvisory, isStatus } from './accepted-names.ts';
import { checkOf, isEnclave, isSevSnp } from './check.ts';
import type { Unmet } from './demands.ts';
import type { InputNames, Need } from './input-names.ts';
import type { Check, CheckName } from './verdict.ts';

const FIRMWARE: readonly CheckName[] = ['tcb-status', 'advisories'];

interface Given {
  readonly inputs: InputNames;
  readonly hasSnpMinimum: boolean;
}

/** @param checks before any of them was failed for a demand */
export function nextSteps(
  checks: readonly Check[],
  unmet: readonly Unmet[],
  { inputs, hasSnpMinimum }: Given,
): readonly string[] {
  const step = (need: Need, risks: readonly string[]): string =>
    stepFor(need, checks, inputs) +
    (risks.length === 0 ? '' : ` To take the risk of going without, give ${inputs.accept(risks)}.`);
  const firmware = refusedFirmware(checks);
  // SEV-SNP is out of date without a minimum if the versions in its report differ. No name overrides a minimum.
  const lacksMinimum = isSevSnp(checks) && firmware.length > 0 && !hasSnpMinimum;
  const steps = [
    ...(lacksMinimum ? [step('minimum', [...firmware, 'unchecked-firmware'])] : []),
    // Without its code, a verdict says nothing about an application, so no step offers that.
    ...unmet.flatMap(({ need, waiver }) =>
      need ? step(need, waiver && need !== 'code' && need !== 'image' ? [waiver] : []) : [],
    ),
  ];
  const risks = [
    ...(isSevSnp(checks) ? [] : firmware),
    ...unmet.flatMap(({ need, waiver }) => (need ? [] : (waiver ?? []))),
  ];
  // No accepted risk would get past a check that has failed.
  if (risks.length === 0 || checks.some(({ name, refusal }) => refusal !== null && !FIRMWARE.includes(name)))
    return steps;
  return [...steps, `To take ${risks.length === 1 ? 'this risk' : 'these risks'}, give ${inputs.accept(risks)}.`];
}

function stepFor(need: Need, checks: readonly Check[], inputs: InputNames): string {
  const platform = String(checkOf(checks, 'platform').value);
  switch (need) {
    case 'code':
      return `Get the application's expect.json or app-compose.json from its owner, and give ${inputs.code}.`;
    case 'image':
      return `Unless the owner's expect.json lists it, get the hash of the ${isEnclave(checks) ? "enclave's" : 'OS'} image from the owner, and give ${inputs.image}.`;
    case 'challenge':
      return `Verify the application's address, or give the challenge that you sent for this evidence as ${inputs.challenge}.`;
    case 'platform':
      if (platform === 'gcp-tdx')
        return `If the owner says that the application runs on GCP, get the number of its project from them, and give ${inputs.project}.`;
      return `If the owner says that the application runs on ${platform}, give ${inputs.platform(platform)}.`;
    case 'project':
      return `Get the number of the Google Cloud project from the owner, and give ${inputs.project}.`;
    case 'KMS root':
      return `Unless the owner's expect.json lists it, get the root of the KMS (ca_pubkey) from the owner, and give ${inputs['KMS root']}.`;
    case 'minimum':
      return `Write the oldest firmware that you accept into a list, as docs/guides/sev-snp.md shows, and give ${inputs.minimum}.`;
    case 'revocation list':
      return `Try again when AMD's key service can be asked, or get AMD's revocation list and give ${inputs['revocation list']}.`;
  }
}

/** The status and the advisories, if either is refused. */
function refusedFirmware(checks: readonly Check[]): readonly string[] {
  return FIRMWARE.map((name) => checkOf(checks, name))
    .flatMap(({ refusal, value }) => (refusal === null ? [] : [value].flat().map(String)))
    .filter((name) => isStatus(name) || isAdvisory(name));
}
