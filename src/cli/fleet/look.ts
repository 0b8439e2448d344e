// Finds out the state of each machine. A machine counts as serving only with a certificate from a trusted root.
import { Admin, type RootEpochsResponse } from '../../../gen/dstack/kms/v1/admin_pb.js';
import type { GetMetaResponse } from '../../../gen/dstack/kms/v1/kms_pb.js';
import { Onboard } from '../../../gen/dstack/kms/v1/onboard_pb.js';
import { claimedPpid } from '../../attestation/dcap/pck-chain.js';
import { parseSnpReport } from '../../attestation/sev-snp/report.js';
import { parseQuote } from '../../attestation/tdx/quote.js';
import { aggregatedMeasurement } from '../../attestation/wire/aggregated-measurement.js';
import { decodeAttestation } from '../../attestation/wire/decode.js';
import { checkKmsUsage } from '../../client/kms-server-trust.js';
import { attestationIn } from '../../kms/rpc-certificate.js';
import { verifyP256 } from '../../lib/crypto/p256.js';
import { sha256 } from '../../lib/crypto/sha256.js';
import { hex } from '../../lib/encoding/hex.js';
import { DstackError, messageChain, orNull } from '../../lib/errors/base.js';
import { parseCertificate } from '../../lib/x509/certificate.js';
import { certificatePem } from '../../lib/x509/pem.js';
import { fetchList } from '../audit/remote-logs.js';
import { type AdminCall, createAdminCall, OtherReplica } from '../kms/admin-client.js';
import { callOnboard, isServing } from '../kms/onboard-client.js';
import { tokenOf } from './admin-tokens.js';
import { type Code, Stopped, stoppedAt } from './finding.js';
import type { FleetFile, ReplicaEntry } from './fleet-file.js';
import { readLeak } from './leak-file.js';
import { type Machine, readMachines } from './machines.js';
import { askMainPort, type MainAnswer, metaOf, SLOW_CALL_MS } from './main-port.js';
import { findingsFromSentences } from './older/release-0.4.js';
import { noteFirstSafeEpoch } from './past-leaks.js';
import {
  type AdminPort,
  type ApplicationReport,
  type HeldRoot,
  isListed,
  newestHeld,
  type NotServing,
  onboardUrl,
  type Replica,
  type ReportedFinding,
  serves,
  type Serving,
  type ShownRevision,
} from './replicas.js';
import { refused, type Run } from './run.js';
import { caFile, keepCa, rootOf, trustedRoots } from './trusted-roots.js';

/** After this long, the operator is told which replica is slow. */
const NOTICE_MS = 8_000;

/** Finds the state of the machines that fleet.toml lists, or of those that it no longer lists. */
export function lookAt(run: Run, which: 'listed' | 'leaving'): Promise<readonly Replica[]> {
  const { fleet, without } = run;
  const wantsListed = which === 'listed';
  const machines = readMachines(fleet).filter(
    (one) => isListed(fleet, one) === wantsListed && !without.includes(one.name),
  );
  const leak = wantsListed ? null : readLeak(fleet);
  return Promise.all(
    machines.map(async (machine) => {
      const replica = await lookWithNotice(run, machine);
      // The steps after a leak take the keys, the policy in force and a log from the old machines, so these must be current.
      const isOldCopy = leak !== null && serves(replica) && newestHeld(replica) < leak.rootEpoch - 1;
      return isOldCopy ? oldCopy(machine, leak.rootEpoch - 1) : replica;
    }),
  );
}

function lookWithNotice({ fleet, say }: Run, machine: Machine): Promise<Replica> {
  const notice = setTimeout(say, NOTICE_MS, `${machine.name} is slow to answer. It may be waiting for its policy.`);
  return look(fleet, machine).finally(() => clearTimeout(notice));
}

function oldCopy(machine: Machine, lackedEpoch: number): NotServing {
  const why = `it lacks root epoch ${lackedEpoch}. Check that ${machine.url} leads to no old copy`;
  return { ...machine, state: 'unusable', code: 'OLD_COPY', why };
}

/** True if the shown measurement is not one that was computed for this machine. Nothing was computed for an adopted one. */
const isOtherMachine = (machine: Machine, shown: string | null): boolean =>
  !machine.isAdopted && shown !== machine.measurement && shown !== machine.secondMeasurement;

const otherMachineText = ({ url, folder }: Machine): string =>
  `${url} runs another machine than ${folder} describes: check where that address leads, what was deployed there, and the host's version of QEMU`;

/** A machine in its setup shows its measurement unsigned. Whoever gives it keys verifies its evidence. */
async function lookAtSetup(machine: Machine): Promise<NotServing> {
  const inSetup = (code: Code, why: string): NotServing => ({ ...machine, state: 'onboarding', code, why });
  try {
    const { mrAggregated } = await callOnboard(onboardUrl(machine), Onboard.method.getAttestationInfo);
    if (isOtherMachine(machine, hex(mrAggregated))) return inSetup('OTHER_MACHINE', otherMachineText(machine));
    return inSetup('WAITING_FOR_KEYS', 'it waits for its keys');
  } catch (error) {
    const why = `${machine.url} leads to a machine in setup that does not show which one it is: ${messageChain(error)}`;
    return inSetup('UNUSABLE', why);
  }
}

/** Checks that the KMS has a verified root and is the described machine. Only then does it get the admin token. */
async function lookAtServing(fleet: FleetFile, machine: Machine, health: MainAnswer): Promise<Serving> {
  const { name, url } = machine;
  const { certificate, clockAhead, replica: id = null } = health;
  const { rootEpoch, root, measurement, evidence } = identify(fleet, name, url, certificate);
  if (isOtherMachine(machine, measurement)) throw stoppedAt('OTHER_MACHINE', name, otherMachineText(machine));
  await keepCa(fleet, rootEpoch, root, url);
  const port = await openAdminPort(fleet, machine, rootEpoch, id);
  if (port !== null) await noteShownLeak(fleet, port.roots, rootEpoch);
  const isReady = port?.status.ready ?? (await askMainPort(url, '/ready')).status === 200;
  const digest = digestWithoutAsking(fleet, port);
  // Unlike the status, GetMeta waits for a slow policy. It also names the audit log of a replica that shows no id.
  const meta = id === null || digest === null ? await metaOf(url, certificate).catch(() => null) : null;
  return {
    ...machine,
    // An adopted machine may have been upgraded in place.
    ...(machine.isAdopted && { measurement }),
    state: 'serving',
    rootEpoch,
    isReady,
    evidence,
    host: evidence && orNull(DstackError, () => hostIn(evidence)),
    id,
    shownLog: meta?.auditCheckpoint ? hex(meta.auditCheckpoint.log) : null,
    policyDigest: digest ?? digestIn(meta),
    revision: port?.status.policyRevision ?? revisionIn(meta),
    clockAhead,
    port,
  };
}

/** Returns null if GetMeta must be asked. A policy on a chain has no digest, and each question to it costs money. */
function digestWithoutAsking({ config }: FleetFile, port: AdminPort | null): string | null {
  if (port?.status.policyDigest) return port.status.policyDigest;
  return config.authApi.type === 'chain' ? '' : null;
}

function digestIn(meta: GetMetaResponse | null): string | null {
  return meta === null ? null : (meta.replica?.policyDigest ?? '');
}

function revisionIn(meta: GetMetaResponse | null): ShownRevision | null {
  const number = meta?.replica?.policyRevision ?? 0;
  return number === 0 ? null : { number, hash: '', isRefusing: false };
}

/** If the replica serves a safe root and shows that an earlier one has leaked, this folder remembers that. */
async function noteShownLeak(fleet: FleetFile, roots: readonly HeldRoot[], servedEpoch: number): Promise<void> {
  const lastLeaked = roots.slice(0, servedEpoch).findLastIndex(({ leaked }) => leaked);
  const firstSafe = lastLeaked + 1;
  if (lastLeaked >= 0 && roots[firstSafe]?.leaked === false) await noteFirstSafeEpoch(fleet.directory, firstSafe);
}

/** Returns null if the machine has no admin address, or serves a root under which its token must not be sent. */
async function openAdminPort(
  fleet: FleetFile,
  machine: Machine,
  rootEpoch: number,
  id: string | null,
): Promise<AdminPort | null> {
  const { name, url, admin } = machine;
  if (admin === null) return null;
  const token = tokenOf(fleet, machine);
  if (rootEpoch < token.firstEpoch) return null;
  const rootCa = admin.startsWith('https:') ? caFile(fleet, rootEpoch) : null;
  const call = createAdminCall({ config: null, address: admin, token: token.text, rootCa, replica: id });
  return readAdminPort(call, id).catch((error: unknown) => {
    if (!(error instanceof DstackError)) throw error;
    if (!(error instanceof OtherReplica)) throw stoppedAt('ADMIN_PORT_FAILS', name, messageChain(error));
    const text = `${admin} is not the admin port of the KMS at ${url}, or that KMS has just restarted. If this persists, correct the wrong address`;
    throw stoppedAt('OTHER_MACHINE', name, text);
  });
}

async function readAdminPort(call: AdminCall, id: string | null): Promise<AdminPort> {
  // This call makes the replica follow its policy, so it comes first.
  const report = await call(Admin.method.listRootEpochs, {}, SLOW_CALL_MS);
  const status = await call(Admin.method.getStatus, {}, SLOW_CALL_MS);
  if (report.epochs.length === 0 || status.version === '')
    throw refused('the response is not that of a KMS of dstack-node 0.3 or later. Check its admin address');
  // A fault of the audit log must not prevent a backup or a handover of the roots, so it is only reported.
  const logs = await fetchList(call, false).catch((error: unknown) => {
    if (error instanceof OtherReplica) throw error;
    return { logs: [], alarms: [], problems: [messageChain(error)], hasId: id !== null };
  });
  const findings = id === null ? findingsFromSentences(report) : report.findings;
  return {
    call,
    status,
    roots: heldRoots(report),
    findings,
    applications: applicationReportIn(report, findings),
    logs,
  };
}

/** The lists of the response overlap. This sorts each sentence about applications into one list. */
function applicationReportIn(
  { problems, notes, applicationProblems }: RootEpochsResponse,
  findings: readonly ReportedFinding[],
): ApplicationReport {
  return {
    problems: applicationProblems.filter((text) => problems.includes(text)),
    doubts: applicationProblems.filter((text) => !problems.includes(text)),
    notes: notes.filter((text) => !applicationProblems.includes(text) && !findings.some((one) => one.text === text)),
  };
}

/** Finds the state of one machine. */
export async function look(fleet: FleetFile, machine: Machine): Promise<Replica> {
  let health: MainAnswer;
  try {
    health = await askMainPort(machine.url, '/health');
  } catch (error) {
    if (await isServing(onboardUrl(machine))) return lookAtSetup(machine);
    return { ...machine, state: 'down', code: 'DOWN', why: messageChain(error) };
  }
  try {
    return await lookAtServing(fleet, machine, health);
  } catch (error) {
    if (!(error instanceof DstackError)) throw error;
    const code = error instanceof Stopped ? (error.findings[0]?.code ?? 'UNUSABLE') : 'UNUSABLE';
    return { ...machine, state: 'unusable', code, why: messageChain(error), clockAhead: health.clockAhead };
  }
}

/**
 * The measurement that a KMS of this fleet shows. It is not verified, so it may be used to tell machines apart and to
 * remove one from the policy, but never to allow one.
 */
export async function shownMeasurement(fleet: FleetFile, { name, url }: ReplicaEntry): Promise<string | null> {
  const { certificate } = await askMainPort(url, '/health');
  return identify(fleet, name, url, certificate).measurement;
}

export function heldRoots({ epochs }: RootEpochsResponse): HeldRoot[] {
  return epochs.map((one) => ({ ...rootOf(one), state: one.state, chainHash: hex(one.chainHash), leaked: one.leaked }));
}

/** Finds the verified root that has signed a KMS's certificate, and reads the evidence in it. @throws Stopped if none has */
function identify(fleet: FleetFile, name: string, url: string, certificate: Uint8Array) {
  checkKmsUsage(certificate);
  const { tbs, signature } = parseCertificate(certificate);
  const roots = trustedRoots(fleet);
  const rootEpoch = roots.findIndex(
    ({ ca_pubkey: key }) => key !== '' && verifyP256(Buffer.from(key, 'hex'), tbs, signature),
  );
  const root = roots[rootEpoch];
  if (root === undefined)
    throw stoppedAt(
      'OTHER_MACHINE',
      name,
      `${url} serves a root that was not verified here. If it is yours, name its verified certificate in root_ca, and run \`dstack fleet apply\``,
    );
  const evidence = attestationIn(certificatePem(certificate));
  return { rootEpoch, root, evidence, measurement: evidence ? hex(aggregatedMeasurement(evidence)) : null };
}

/** The device id that the evidence claims, or null on a platform that names none. */
function hostIn(evidence: Uint8Array): string | null {
  const { platform } = decodeAttestation(evidence);
  if (platform.kind === 'sev-snp') return hex(sha256(parseSnpReport(platform.report).chipId));
  return 'quote' in platform ? hex(sha256(claimedPpid(parseQuote(platform.quote)))) : null;
}
