import { shortQuote } from '../../lib/encoding/printable.ts';
import { messageChain } from '../../lib/errors/base.ts';
import { behindText } from '../dcap/components-behind.ts';
import { checkOf, type Findings, firstRefusal, isEnclave } from './check.ts';
import { isTolerated } from './gpus.ts';
import { caveatOfBasis } from './image-basis.ts';
import { LOCAL_PROVIDER } from './kms.ts';
import { isUndecided } from './summary.ts';
import type { Check, CheckName, Row, RowName } from './verdict.ts';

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
 * The meaning of the expected report data: a challenge that the caller sent, data that the caller named, or nothing that
 * proves when the evidence was made.
 */
export type Asked = 'challenge' | 'report data' | 'nothing';

/** The checks of a verdict in few rows. Each refusal and each warning is in one of them. */
export function rowsOf(findings: Findings, asked: Asked): readonly Row[] {
  const { checks, details } = findings;
  const at = (name: CheckName): Check => checkOf(checks, name);
  const ifMade = (name: CheckName, row: (check: Check) => Row): readonly Row[] =>
    checks.filter((check) => check.name === name).map(row);
  const hardware = at('hardware');
  const ofTime = ifMade('time', (check) => plain('time', check, `judged at ${String(check.value)}: ${NOT_NOW}`));
  if (hardware.refusal !== null) return [...notGenuine(hardware), ...ofTime];
  const ofConnection = ifMade('connection', (check) => plain('connection', check, details.connection ?? ''));
  const ofOthers = ifMade('other-evidence', ({ value }) =>
    notChecked('other evidence', `at ${[value].flat().join(', ')}`),
  );
  if (hardware.tier === 'none')
    return [...withoutMachine(at), ...ofConnection, ...gpus(at('gpus'), findings), ...ofOthers, ...ofTime];
  const isCertificateRefused = at('binding').refusal !== null && at('binding').refusal === at('certificate').refusal;
  return [
    evidence(hardware, at('vendor-root')),
    ...ifMade('revocation', (check) => plain('revocation', check, check.tier === 'none' ? NO_LIST : NOT_REVOKED)),
    failed('firmware', at('tcb-status'), at('advisories'), at('tcb-evaluation-number')) ??
      firmware(at('tcb-status'), at('advisories'), findings.confirmed?.behind ?? []),
    failed('debug mode', at('debug-disabled'), at('page-removal-hidden')) ?? debugMode(at('debug-disabled')),
    freshness(at('report-data'), asked, details.challenge),
    ...(isCertificateRefused ? [] : binding(at('binding'))),
    ...ifMade('certificate', certificateRow),
    ...ofConnection,
    failed('application', at('app-id'), at('compose-hash')) ??
      application([at('app-id'), at('compose-hash')], isEnclave(checks) && at('os-image-hash').tier === 'affirming'),
    failed('operating system', at('os-image-hash'), at('image-measured'), at('image-type')) ??
      operatingSystem(at('os-image-hash'), at('image-type'), findings),
    ...(details.imageType === undefined ? [] : [notChecked('image type', `${UNKNOWN_TYPE}: ${details.imageType}`)]),
    ...ifMade('storage-encrypted', (check) => plain('disk', check, 'not encrypted: the host can read and change it')),
    ...ifMade('mr-aggregated', (check) => plain('measurement', check, String(check.value))),
    ...ifMade('device-id', (check) => plain('device', check, String(check.value))),
    ...ifMade('platform', (check) => platform(check, at('gcp-project'))),
    ...ifMade('kms-root', kms),
    ...ifMade('contract', (check) => plain('contract', check, `allows this machine at ${String(check.value)}`)),
    ...gpus(at('gpus'), findings),
    ...ofOthers,
    ...ofTime,
  ];
}

const NOT_NOW = 'this says nothing about the present';
const UNKNOWN_TYPE = 'only its files say whether it lets the host log in';
const NOT_REVOKED = 'AMD has not revoked its signing key';
const NO_LIST = 'no current revocation list of AMD was available';
const FOREIGN_ROOT = "signed under a root that is not the vendor's, so it need not come from hardware";
const RESULTS = { affirming: 'passed', warning: 'warning', contraindicated: 'failed', none: 'not checked' } as const;

function plain(name: RowName, check: Check, detail: string): Row {
  return failed(name, check) ?? { name, result: RESULTS[check.tier], detail };
}

function evidence(hardware: Check, root: Check): Row {
  if (root.tier === 'none') return passed('evidence', `signed by ${hardwareOf(hardware)}${caveatOf(hardware)}`);
  return plain('evidence', root, `simulates ${hardwareOf(hardware)}: ${FOREIGN_ROOT}`);
}

/** Evidence of GPUs alone has these rows only if it is simulated, or if the verifier has not accepted that they show no machine. */
function withoutMachine(at: (name: CheckName) => Check): readonly Row[] {
  return [
    at('vendor-root').tier === 'none' ? null : plain('evidence', at('vendor-root'), FOREIGN_ROOT),
    failed('challenge', at('report-data')),
    failed('application', at('compose-hash')),
    failed('operating system', at('os-image-hash')),
  ].filter((row) => row !== null);
}

function caveatOf({ value }: Check): string {
  return String(value).endsWith('aws-nitro-tpm') ? ": measured boot of an EC2 instance under AWS's hypervisor" : '';
}

function debugMode({ tier }: Check): Row {
  return tier === 'none'
    ? notChecked('debug mode', "the evidence does not say who can read the machine's memory")
    : passed('debug mode', 'off');
}

function notGenuine(hardware: Check): readonly Row[] {
  const why = 'only genuine evidence says anything about it';
  return [plain('evidence', hardware, ''), notChecked('application', why), notChecked('operating system', why)];
}

function failed(name: RowName, ...checks: readonly Check[]): Row | null {
  const reasons = checks.flatMap(({ refusal }) => (refusal === null ? [] : [messageChain(refusal)]));
  // The refusals for a status and for its advisories both end with the components that are behind.
  const detail = [...new Set(reasons.flatMap((reason) => reason.split('; ')))].join('; ');
  // A service that gives no answer says nothing against the evidence.
  const isOpen = checks.every((check) => check.refusal === null || isUndecided(check));
  return reasons.length === 0 ? null : { name, result: isOpen ? 'not checked' : 'failed', detail };
}

function firmware({ tier, value: status }: Check, { value: advisories }: Check, behind: readonly string[]): Row {
  if (tier === 'none' && status === '')
    return notChecked('firmware', 'AMD publishes no status, and no minimum TCB was given');
  if (tier === 'none') return notChecked('firmware', 'its vendor publishes no status');
  if (tier === 'affirming') return passed('firmware', 'up to date');
  const detail = [status, ...(Array.isArray(advisories) ? advisories : [])].join(', ') + behindText(behind);
  return { name: 'firmware', result: 'warning', detail };
}

function freshness(check: Check, asked: Asked, whyNot: string | undefined): Row {
  const isMissing = check.refusal?.code === 'EXPECTATION_MISSING';
  const refused = failed(asked === 'challenge' || isMissing ? 'challenge' : 'report data', check);
  if (refused !== null)
    return isMissing && whyNot !== undefined ? { ...refused, detail: `${refused.detail}; ${whyNot}` } : refused;
  if (check.tier === 'none' || asked === 'nothing')
    return notChecked('challenge', whyNot ?? 'the evidence may have been recorded earlier');
  return asked === 'challenge'
    ? passed('challenge', 'the evidence was made for this question')
    : passed('report data', 'as expected');
}

function binding(check: Check): readonly Row[] {
  return check.tier === 'none' ? [] : [plain('report data', check, `of the ${String(check.value)} they came with`)];
}

function certificateRow({ tier, value, refusal }: Check): Row {
  if (refusal !== null) return { name: 'certificate', result: 'failed', detail: messageChain(refusal) };
  const valid = `valid until ${String(value)}`;
  return tier === 'affirming'
    ? passed('certificate', `${valid}, signed by its chain, whose root may be anyone's`)
    : notChecked('certificate', `${valid}; its signature and names cannot be checked without its issuer`);
}

function application(asked: readonly Check[], isInImage: boolean): Row {
  const matching = asked
    .filter(({ tier }) => tier === 'affirming')
    .map(({ name, value }) => `${name === 'app-id' ? 'id' : 'compose file'} ${String(value)}`);
  if (asked.some(({ name, tier }) => name === 'compose-hash' && tier === 'affirming'))
    return passed('application', matching.join(', '));
  if (matching.length > 0) {
    const detail = `${matching.join(', ')}; an id alone proves no code, a host can start anything under it: name the compose file`;
    return { name: 'application', result: 'warning', detail };
  }
  if (isInImage) return passed('application', 'part of the image');
  return notChecked('application', 'nobody said which one is expected');
}

function operatingSystem({ tier, value }: Check, type: Check, { imageBasis }: Findings): Row {
  if (tier === 'none')
    return notChecked('operating system', 'nobody said which image is expected; another one can claim any application');
  const image = `image ${String(value)}${type.tier === 'affirming' ? ', for production' : ''}`;
  const doubts = [
    type.tier === 'warning' && 'a development image, which lets the host log in',
    tier === 'warning' && 'with ACPI tables that were not checked; they contain code that it runs',
  ].filter(Boolean);
  const caveat = caveatOfBasis(imageBasis);
  const basis = caveat === null ? '' : `; ${caveat.says}: ${caveat.consequence}`;
  return {
    name: 'operating system',
    result: doubts.length > 0 ? 'warning' : 'passed',
    detail: [image, ...doubts].join(', ') + basis,
  };
}

function platform(check: Check, project: Check): Row {
  const refused = failed('platform', check, project);
  if (refused !== null) return refused;
  return passed(
    'platform',
    check.value === 'gcp-tdx' ? `gcp-tdx, in project ${String(project.value)}` : String(check.value),
  );
}

/** The last digits: all P-256 public keys begin alike. */
function kms(check: Check): Row {
  if (check.tier === 'none' && check.value !== null)
    return notChecked('KMS', `none; this release does not know the key provider ${shortQuote(String(check.value))}`);
  if (check.tier === 'none') return notChecked('KMS', 'an enclave does not measure it: only its image can pin a root');
  if (check.value === LOCAL_PROVIDER && check.refusal === null)
    return plain('KMS', check, 'none, and the local key provider is not pinned: the host may run its own');
  if (check.tier === 'warning') return plain('KMS', check, "not expected or pinned: the keys may be from the host's");
  return failed('KMS', check) ?? passed('KMS', `root ending in ${String(check.value).slice(-16)}`);
}

/** No row for a machine without GPUs. */
function gpus(check: Check, { checks, details, gpus: found }: Findings): readonly Row[] {
  const { tier, value, refusal } = check;
  if (refusal !== null || details.gpus !== undefined) return [plain('GPUs', check, details.gpus ?? '')];
  if (value === null) return [];
  const count = String(value);
  if (tier === 'affirming') return [passed('GPUs', `${count}, see below`)];
  const advice = firstRefusal(checks) === null ? '; expect that number to check them' : '';
  if (tier === 'none') return [notChecked('GPUs', `the machine says it has ${count}${advice}`)];
  const doubts = [
    found.some(({ claimed }) => claimed.by !== 'expected-code') &&
      'only code that you did not name says that they are in this machine',
    found.some(({ proven }) => isTolerated(proven)) && 'they deviate in ways that you tolerate',
  ];
  return [plain('GPUs', check, `${count} genuine ones, but ${doubts.filter(Boolean).join(', and ')}`)];
}
