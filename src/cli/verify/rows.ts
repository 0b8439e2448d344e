import type { Check, CheckName, EvidenceVerdict } from '../../attestation/verdict/verdict.js';
import { messageChain } from '../../lib/errors/base.js';

/** One question about the evidence, for people. */
export interface Row {
  readonly name: RowName;
  readonly result: 'passed' | 'warning' | 'failed' | 'not checked';
  /** The finding, or the reason why there was no check. */
  readonly detail: string;
}
export type RowName =
  | 'evidence'
  | 'revocation'
  | 'firmware'
  | 'debug mode'
  | 'challenge'
  | 'report data'
  | 'certificate'
  | 'connection'
  | 'other evidence'
  | 'application'
  | 'operating system'
  | 'KMS'
  | 'GPUs';

const passed = (name: RowName, detail: string): Row => ({ name, result: 'passed', detail });
const notChecked = (name: RowName, detail: string): Row => ({ name, result: 'not checked', detail });

const HARDWARE: Readonly<Record<string, string>> = {
  sgx: 'Intel SGX',
  tdx: 'Intel TDX',
  'gcp-tdx': 'Intel TDX on GCP',
  'nitro-enclave': 'an AWS Nitro Enclave',
  'aws-nitro-tpm': 'an AWS NitroTPM',
  'sev-snp': 'AMD SEV-SNP',
  'amd-sev-snp': 'AMD SEV-SNP',
};

/** Name of the hardware, from the check `hardware`. */
export function hardwareOf({ value }: Pick<Check, 'value'>): string {
  const name = String(value).replace(/^dstack-/, '');
  return HARDWARE[name] ?? name;
}

/**
 * What the expected report data stand for: a challenge that the caller sent, data that he named, or nothing that proves
 * when the evidence was made.
 */
export type Asked = 'challenge' | 'report data' | 'nothing';

/** The checks of a verdict in few rows. */
export function rowsOf({ certificate, checks, claims }: EvidenceVerdict, asked: Asked): readonly Row[] {
  const at = (name: CheckName): Check =>
    checks.find((check) => check.name === name) ?? { name, tier: 'none', value: null, refusal: null };
  const hardware = at('hardware');
  if (hardware.refusal !== null) return notGenuine(messageChain(hardware.refusal));
  return [
    passed('evidence', `signed by ${hardwareOf(hardware)}${caveatOf(hardware)}`),
    ...amdRevocation(claims['revocation']),
    failed('firmware', at('tcb-status'), at('advisories')) ?? firmware(at('tcb-status'), at('advisories')),
    failed('debug mode', at('debug-disabled'), at('page-removal-hidden')) ?? debugMode(at('debug-disabled')),
    ...reportData(
      at('report-data'),
      certificate?.refusal && certificate.refusal === at('binding').refusal ? null : at('binding'),
      asked,
    ),
    ...(certificate === undefined ? [] : [certificateRow(certificate)]),
    failed('application', at('app-id'), at('compose-hash')) ??
      application([at('app-id'), at('compose-hash')], at('os-image-hash'), at('image-measured')),
    failed('operating system', at('os-image-hash'), at('image-measured')) ?? operatingSystem(at('os-image-hash')),
    ...kms(at('kms-root')),
    ...gpus(at('gpus')),
  ];
}

function caveatOf({ value }: Check): string {
  return String(value).endsWith('aws-nitro-tpm') ? ": measured boot of an EC2 instance under AWS's hypervisor" : '';
}

function debugMode({ tier }: Check): Row {
  return tier === 'none'
    ? notChecked('debug mode', "the evidence does not say who can read the machine's memory")
    : passed('debug mode', 'off');
}

function notGenuine(detail: string): readonly Row[] {
  const why = 'only genuine evidence says anything about it';
  return [
    { name: 'evidence', result: 'failed', detail },
    notChecked('application', why),
    notChecked('operating system', why),
  ];
}

function failed(name: RowName, ...checks: readonly Check[]): Row | null {
  const reasons = checks.flatMap(({ refusal }) => (refusal === null ? [] : [messageChain(refusal)]));
  return reasons.length === 0 ? null : { name, result: 'failed', detail: reasons.join('; ') };
}

/** Only SEV-SNP evidence has this claim: it is verified even when the list is unavailable. */
function amdRevocation(claim: unknown): readonly Row[] {
  if (claim === undefined) return [];
  return [
    claim === 'not revoked'
      ? passed('revocation', 'AMD has not revoked its signing key')
      : notChecked('revocation', 'no current revocation list of AMD was available'),
  ];
}

function firmware({ tier, value: status }: Check, { value: advisories }: Check): Row {
  if (tier === 'none' && status === '')
    return notChecked('firmware', 'AMD publishes no status, and no minimum TCB was given');
  if (tier === 'none') return notChecked('firmware', 'its vendor publishes no status');
  if (tier === 'affirming') return passed('firmware', 'up to date');
  const detail = [status, ...(Array.isArray(advisories) ? advisories : [])].join(', ');
  return { name: 'firmware', result: 'warning', detail };
}

function reportData(expected: Check, binding: Check | null, asked: Asked): readonly Row[] {
  const answered =
    asked === 'challenge'
      ? passed('challenge', 'the evidence was made for this question')
      : passed('report data', 'as expected');
  const unasked = notChecked('challenge', 'the evidence may have been recorded earlier');
  return [
    failed(answered.name, expected) ?? (expected.tier === 'none' || asked === 'nothing' ? unasked : answered),
    ...(binding === null || binding.tier === 'none'
      ? []
      : [failed('report data', binding) ?? passed('report data', `of the ${String(binding.value)} they came with`)]),
  ];
}

function certificateRow({ tier, value, refusal }: Omit<Check, 'name'>): Row {
  if (refusal !== null) return { name: 'certificate', result: 'failed', detail: messageChain(refusal) };
  const valid = `valid until ${String(value)}`;
  return tier === 'affirming'
    ? passed('certificate', `${valid}, signed by its chain, whose root may be anyone's`)
    : notChecked('certificate', `${valid}; its signature and names cannot be checked without its issuer`);
}

function application(asked: readonly Check[], image: Check, measured: Check): Row {
  const matching = asked
    .filter(({ tier }) => tier === 'affirming')
    .map(({ name, value }) => `${name === 'app-id' ? 'id' : 'compose file'} ${String(value)}`);
  if (asked.some(({ name, tier }) => name === 'compose-hash' && tier === 'affirming'))
    return passed('application', matching.join(', '));
  if (matching.length > 0) {
    const detail = `${matching.join(', ')}; an id alone proves no code, a host can start anything under it: name the compose file`;
    return { name: 'application', result: 'warning', detail };
  }
  // Only enclaves measure their image themselves, and it has the application in it.
  if (image.tier === 'affirming' && measured.tier === 'affirming') return passed('application', 'part of the image');
  return notChecked('application', 'nobody said which one is expected');
}

function operatingSystem({ tier, value }: Check): Row {
  if (tier === 'affirming') return passed('operating system', `image ${String(value)}`);
  if (tier === 'warning') {
    const detail = `image ${String(value)}, with ACPI tables that were not checked; they contain code that it runs`;
    return { name: 'operating system', result: 'warning', detail };
  }
  return notChecked('operating system', 'nobody said which image is expected; another one can claim any application');
}

/** The last digits: all P-256 public keys begin alike. */
function kms(check: Check): readonly Row[] {
  if (check.tier === 'none') return [];
  return [failed('KMS', check) ?? passed('KMS', `root ending in ${String(check.value).slice(-16)}`)];
}

/** No row for a machine without GPUs. */
function gpus(check: Check): readonly Row[] {
  const refused = failed('GPUs', check);
  if (refused !== null) return [refused];
  const { tier, value } = check;
  if (value === null) return [];
  if (tier === 'affirming') return [passed('GPUs', `${String(value)}, see below`)];
  if (tier === 'none')
    return [notChecked('GPUs', `the machine says it has ${String(value)}; --gpus ${String(value)} checks them`)];
  const detail = `${String(value)} genuine ones, but only code that you did not name says that they are in this machine`;
  return [{ name: 'GPUs', result: 'warning', detail }];
}
