// The one comparison of two pieces of evidence. Its tables are typed by the facts, so a new fact does not compile until it
// has a rule here, or the reason why it needs none.
import { equalBytes, isBytes } from '../../lib/encoding/bytes.ts';
import { acceptsStatus } from '../dcap/tcb-status.ts';
import type { TcbFacts } from '../dcap/verify-quote.ts';
import type { BootEventName } from '../event-log/boot-event-names.ts';
import { claims, isSystemReady } from '../event-log/boundary.ts';
import type { NsmDocument } from '../nitro/document.ts';
import { BOOT_PCRS } from '../nitro/tpm-pcrs.ts';
import type { SnpReport } from '../sev-snp/report.ts';
import type { TdReport } from '../tdx/quote.ts';
import type { VerifiedTpmQuote } from '../tpm/verify.ts';
import { type BootInfo, shownBootInfo } from './boot-info.ts';
import { measuredEvents } from './measured-events.ts';
import type { MeasurementView } from './measurements.ts';
import type { PlatformClaims, VerifiedAttestation } from './verified.ts';

/**
 * The judge is a policy with one of its views, or a verdict. A verdict sees only what the hardware signed, and the TLS key
 * that it is shown may be from an earlier boot.
 */
export type Judge = MeasurementView | 'verdict';

export interface Difference {
  readonly fact: string;
  /** True when the machines are the same in all else. */
  readonly isFirmware: boolean;
}

/**
 * Finds a fact of `judged` that `proof` does not show, or null when both are of one machine. Without this check, a twin
 * that would be refused could pass with the evidence of the accepted machine. Better firmware is no difference, and
 * neither is a boot that has gone on since a policy's evidence was made.
 * @throws VerificationError VM_CONFIG_MALFORMED, EVENT_LOG_MALFORMED
 */
export function machineDifference(
  judged: VerifiedAttestation,
  proof: VerifiedAttestation,
  judge: Judge,
): Difference | null {
  const pair = { judged, proof, judge };
  const found = [
    ...differences<Record<BootEventName, unknown> | null>(BOOT_EVENTS, null, null, pair),
    ...differences(BOOT_INFO, bootTime(judged), bootTime(proof), pair),
    ...differences(EVIDENCE, judged, proof, pair),
  ];
  return found.find(({ isFirmware }) => !isFirmware) ?? found[0] ?? null;
}

interface Pair {
  readonly judged: VerifiedAttestation;
  readonly proof: VerifiedAttestation;
  readonly judge: Judge;
}

type Rule<T> = (judged: T, proof: T, pair: Pair, fact: string) => readonly Difference[];
type Test<T> = (judged: T, proof: T, pair: Pair, fact: string) => boolean;
/** A text is the reason why the fact is not compared. */
type Table<T> = { readonly [Fact in keyof T]-?: Rule<T[Fact]> | string };
type Claims<Kind> = Extract<PlatformClaims, { kind: Kind }>;

function differences<T>(table: Table<NonNullable<T>>, judged: T, proof: T, pair: Pair): readonly Difference[] {
  return (Object.entries(table) as [keyof NonNullable<T> & string, Rule<unknown> | string][]).flatMap(([fact, row]) =>
    typeof row === 'string' ? [] : row(judged?.[fact], proof?.[fact], pair, fact),
  );
}

function rule<T>(holds: Test<T>, isFirmware = false): Rule<T> {
  return (judged, proof, pair, fact) => (holds(judged, proof, pair, fact) ? [] : [{ fact, isFirmware }]);
}

const firmware = <T>(holds: Test<T>): Rule<T> => rule(holds, true);

function each<T>(table: Table<NonNullable<T>>): Rule<T> {
  return (judged, proof, pair) => differences(table, judged, proof, pair);
}

function isEqual(one: unknown, other: unknown): boolean {
  if (isBytes(one) && isBytes(other)) return equalBytes(one, other);
  if (typeof one !== 'object' || typeof other !== 'object' || one === null || other === null) return one === other;
  const [these, those] = [Object.entries(one), new Map(Object.entries(other))];
  return these.length === those.size && these.every(([name, value]) => isEqual(value, those.get(name)));
}

const startsWith = <T>(all: readonly T[], first: readonly T[]): boolean => isEqual(first, all.slice(0, first.length));
const bootTime = (verified: VerifiedAttestation): BootInfo => shownBootInfo(verified, { view: 'boot-time' });

const EQUAL = rule<unknown>(isEqual);
/** For what no hardware signs on some platform. Where one does, another rule compares it for verdicts too. */
const EQUAL_FOR_POLICIES = rule<unknown>((judged, proof, { judge }) => judge === 'verdict' || isEqual(judged, proof));

const PER_QUOTE = 'differs in each piece of evidence';
const VERIFIED = 'verification refuses every value that would matter';
const RATED = 'the status and the advisories rate it, and an update changes it while the machine runs';
const APPRAISED = 'only an appraisal reads it, and each piece of evidence gets its own';
const REPLAYED = 'counts only as far as it replays to registers, which are compared';

/** A certificate from early in the boot lacks the later events, so a policy has judged none of them. */
const BOOT_EVENT = rule<unknown>((_judged, _proof, { judged, proof, judge }, name) => {
  const eventsOf = (of: VerifiedAttestation) =>
    judge === 'verdict' ? measuredEvents(of) : of.attestation.stack.runtimeEvents;
  const [then, now] = [claims(eventsOf(judged), name), claims(eventsOf(proof), name)];
  return judge === 'verdict' || isSystemReady(eventsOf(judged)) ? isEqual(then, now) : startsWith(now, then);
});
const RUNTIME_ONLY = 'only the run-time measurement shows it, and the rule of `attestation` compares that';

const BOOT_EVENTS: Table<Record<BootEventName, unknown>> = {
  'system-preparing': 'has no payload',
  'app-id': BOOT_EVENT,
  'compose-hash': BOOT_EVENT,
  'init-script-hash': BOOT_EVENT,
  'gpu-policy-hash': BOOT_EVENT,
  'gpu-attestation': BOOT_EVENT,
  'instance-id': BOOT_EVENT,
  'boot-mr-done': 'has no payload',
  'mr-kms': RUNTIME_ONLY,
  'os-image-hash': RUNTIME_ONLY,
  // The host knows the disk of a twin that uses the host's own KMS, or no encryption.
  'key-provider': BOOT_EVENT,
  // The host knows the disk of a twin that it has pinned to a compromised epoch.
  'app-epoch': BOOT_EVENT,
  'storage-fs': RUNTIME_ONLY,
  'storage-encrypted': BOOT_EVENT,
  'system-ready': 'has no payload',
};

const BOOT_INFO: Table<BootInfo> = {
  teeVariant: EQUAL,
  mrAggregated: EQUAL,
  osImageHash: EQUAL_FOR_POLICIES,
  mrSystem: EQUAL_FOR_POLICIES,
  appId: EQUAL_FOR_POLICIES,
  composeHash: EQUAL_FOR_POLICIES,
  instanceId: EQUAL_FOR_POLICIES,
  deviceId: EQUAL,
  keyProviderInfo: 'is the event `key-provider`, and on SEV-SNP part of `hostData`',
  tcbStatus: 'is that of the evidence',
  advisoryIds: 'are those of the evidence',
  legacyDeviceId: EQUAL,
  gcpProject: 'is that of the vTPM',
  gpus: 'are the event `gpu-attestation`, which has the hash of the boot record',
  launchTicketHash: 'comes with the request',
};

const TD_REPORT: Table<TdReport> = {
  kind: RATED,
  teeTcbSvn: RATED,
  teeTcbSvn2: RATED,
  mrSeam: RATED,
  mrSignerSeam: VERIFIED,
  seamAttributes: VERIFIED,
  mrServiceTd: VERIFIED,
  tdAttributes: EQUAL,
  xfam: EQUAL,
  mrTd: EQUAL,
  mrConfigId: EQUAL,
  mrOwner: EQUAL,
  mrOwnerConfig: EQUAL,
  // The last register is made of the events.
  rtmrs: rule((judged, proof) => startsWith(proof, judged.slice(0, 3))),
  reportData: PER_QUOTE,
};

/**
 * A policy's minimum can change, and a client knows none. Firmware with no lower level reaches every minimum that the
 * judged one reaches. A verdict has rated both against its own.
 */
const SNP_LEVELS = firmware<Uint8Array>(
  (judged, proof, { judge }) => judge === 'verdict' || judged.every((level, at) => level <= (proof[at] ?? 0)),
);

const SNP_REPORT: Table<SnpReport> = {
  version: 'follows from the firmware, whose levels are compared',
  policy: EQUAL,
  vmpl: EQUAL,
  platformInfo: 'verification holds it against `policy`',
  keyFlags: EQUAL,
  measurement: EQUAL,
  hostData: EQUAL,
  chipId: EQUAL,
  currentTcb: SNP_LEVELS,
  reportedTcb: SNP_LEVELS,
  committedTcb: SNP_LEVELS,
  launchTcb: SNP_LEVELS,
  // It chooses the minimum. Old firmware names none.
  cpuId: firmware((judged, proof, { judge }) => judge === 'verdict' || judged === null || isEqual(judged, proof)),
  mitigations: 'no minimum, policy or appraisal reads them',
  reportData: PER_QUOTE,
  signedRegion: PER_QUOTE,
  signature: PER_QUOTE,
};

/** Other registers may be extended while the machine runs, and nothing judges them. */
function pcrs(indexes: readonly number[]): Rule<ReadonlyMap<number, Uint8Array>> {
  return rule((judged, proof) => indexes.every((index) => isEqual(judged.get(index), proof.get(index))));
}

const NSM_DOCUMENT: Omit<Table<NsmDocument>, 'pcrs'> = {
  platform: EQUAL,
  // Enclaves of one image on one instance differ in nothing else.
  moduleId: EQUAL,
  digest: VERIFIED,
  timestampMs: PER_QUOTE,
  certificate: PER_QUOTE,
  cabundle: VERIFIED,
  publicKey: PER_QUOTE,
  userData: PER_QUOTE,
  nonce: PER_QUOTE,
};

const TRUST_DOMAIN = { kind: EQUAL, report: each<TdReport>(TD_REPORT), ppid: EQUAL };

const PLATFORMS: { readonly [Kind in PlatformClaims['kind']]: Table<Claims<Kind>> } = {
  tdx: { ...TRUST_DOMAIN, eventLog: REPLAYED, bootRtmr3: EQUAL },
  'gcp-tdx': {
    ...TRUST_DOMAIN,
    tpm: each<VerifiedTpmQuote>({
      pcrs: pcrs([0, 2]),
      eventLog: REPLAYED,
      gcpProject: EQUAL,
      extraData: PER_QUOTE,
      validUntil: PER_QUOTE,
    }),
    bootPcr14: EQUAL,
  },
  'nitro-enclave': { kind: EQUAL, document: each({ ...NSM_DOCUMENT, pcrs: pcrs([0, 1, 2, 3, 4, 8]) }) },
  'aws-nitro-tpm': { kind: EQUAL, document: each({ ...NSM_DOCUMENT, pcrs: pcrs(BOOT_PCRS) }), bootPcr14: EQUAL },
  'sev-snp': {
    kind: EQUAL,
    report: each(SNP_REPORT),
    mrConfig: '`hostData` is its hash',
    tcbProblem: 'explains the status',
    revocationChecked: firmware((judged, proof) => proof || !judged),
  },
};

/** A list of accepted statuses need not be ordered by severity, so only `UpToDate` counts as better than another. */
function isNoWorse(judged: string, proof: string, pair: Pair): boolean {
  if (proof === 'UpToDate' || acceptsStatus([judged], proof) || acceptsStatus([proof], judged)) return true;
  // Without a minimum, an update makes SEV-SNP's status worse, and firmware that nothing speaks against has none.
  return pair.judged.platform.kind === 'sev-snp' && (pair.judge !== 'verdict' || proof === '');
}

const EVIDENCE: Table<VerifiedAttestation> = {
  variant: EQUAL,
  // The run-time measurement covers every event, and a log only grows.
  attestation: (_judged, _proof, { judged, proof, judge }) =>
    judge !== 'runtime' || startsWith(measuredEvents(proof), measuredEvents(judged))
      ? []
      : [{ fact: 'runtimeEvents', isFirmware: false }],
  platform: (judged, proof, pair, fact) =>
    judged.kind === proof.kind
      ? differences(PLATFORMS[judged.kind] as Table<PlatformClaims>, judged, proof, pair)
      : [{ fact, isFirmware: false }],
  tcbStatus: firmware(isNoWorse),
  advisoryIds: firmware((judged, proof) => proof.every((id) => judged.includes(id))),
  tcb: each<TcbFacts | null>({
    tcbDate: APPRAISED,
    outOfDateSince: APPRAISED,
    evaluationDataNumber: APPRAISED,
    behind: 'explains the status',
  }),
  reportData: PER_QUOTE,
  verifiedAt: PER_QUOTE,
  validUntil: PER_QUOTE,
};
