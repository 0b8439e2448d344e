// Finds out the state of each machine. A machine counts as serving only with a certificate from a trusted root. A
// machine is either described, which means that the commands wrote its files and computed its measurement, or adopted,
// which means that it was made by hand.
import { Admin, type RootEpochsResponse } from '../../../../gen/dstack/kms/v1/admin_pb.ts';
import type { GetMetaResponse } from '../../../../gen/dstack/kms/v1/kms_pb.ts';
import { Onboard } from '../../../../gen/dstack/kms/v1/onboard_pb.ts';
import { claimedDeviceId } from '../../../attestation/evidence/claimed-device-id.ts';
import { aggregatedMeasurement } from '../../../attestation/wire/aggregated-measurement.ts';
import { decodeAttestation } from '../../../attestation/wire/decode.ts';
import { checkKmsUsage } from '../../../client/kms-server-trust.ts';
import { attestationIn } from '../../../kms/keys/rpc-certificate.ts';
import { verifyP256 } from '../../../lib/crypto/p256.ts';
import { hex } from '../../../lib/encoding/hex.ts';
import { DstackError, messageChain, orNull } from '../../../lib/errors/base.ts';
import { parseCertificate } from '../../../lib/x509/certificate.ts';
import { certificatePem } from '../../../lib/x509/pem.ts';
import { fetchList } from '../../audit/remote-logs.ts';
import { type AdminCall, createAdminCall, OtherReplica } from '../../shared/admin/admin-client.ts';
import { callOnboard, isServing } from '../../kms/onboard-client.ts';
import { tokenOf } from '../machines/admin-tokens.ts';
import { type Code, finding, Stopped, stoppedAt } from '../finding.ts';
import type { FleetFile, ReplicaEntry } from '../../shared/fleet-file/fleet-file.ts';
import { type Machine, readMachines } from '../folder/machines.ts';
import { caFile } from '../../shared/fleet-folder/paths.ts';
import { noteFirstSafeEpoch, recordsOf } from '../../shared/fleet-folder/records.ts';
import { trustedRoots } from '../../shared/fleet-folder/roots.ts';
import { adoptAgainAdvice } from '../machines/machines.ts';
import { askMainPort, type MainAnswer, metaOf, SLOW_CALL_MS } from './main-port.ts';
import { isReplacingRoot } from '../leak/open-leak.ts';
import {
  type AdminPort,
  type ApplicationReport,
  type HeldRoot,
  isInFleetFile,
  newestHeldRootEpoch,
  type NotServing,
  onboardUrl,
  type Replica,
  type ReportedFinding,
  serves,
  type Serving,
  type ShownRevision,
} from './replicas.ts';
import { refused, type Run } from '../run.ts';
import { rootOf, saveRootCa } from './trusted-roots.ts';

/** After this long, the operator is told which replica is slow. */
const NOTICE_MS = 8_000;

/** No root that the fleet's folder has verified has signed a machine's certificate. */
class UnknownRoot extends Stopped {}

/**
 * Finds the state of the machines that fleet.toml lists, or of those that it no longer lists and that are not retired
 * yet ('leaving'). A machine that --without names is not asked.
 */
export function lookAt(run: Run, which: 'listed' | 'leaving'): Promise<readonly Replica[]> {
  const { fleet, without } = run;
  const wantsListed = which === 'listed';
  const machines = readMachines(fleet).filter(
    (one) => isInFleetFile(fleet, one) === wantsListed && !without.includes(one.name),
  );
  const leak = wantsListed ? null : recordsOf(fleet).leak;
  return Promise.all(
    machines.map(async (machine) => {
      const replica = await lookWithNotice(run, machine);
      // The steps after a leak take the keys, the policy in force and a log from the old machines, so an old machine is
      // usable only if it holds the last leaked root. That is the root before `leak.rootEpoch`.
      const isOldCopy = leak !== null && serves(replica) && newestHeldRootEpoch(replica) < leak.rootEpoch - 1;
      return isOldCopy ? oldCopy(machine, leak.rootEpoch - 1) : replica;
    }),
  );
}

/** Finds the state of one machine, and tells the operator if that takes long. */
function lookWithNotice({ fleet, say }: Run, machine: Machine): Promise<Replica> {
  const notice = setTimeout(
    say,
    NOTICE_MS,
    `${machine.name} is slow to answer. It may be waiting for its policy, or the lookup of its name may be slow.`,
  );
  return look(fleet, machine).finally(() => clearTimeout(notice));
}

/** The state of a machine that lacks a root which it should have, and so may run on an old copy of its disk. */
function oldCopy(machine: Machine, lackedEpoch: number): NotServing {
  const why = `it lacks root epoch ${lackedEpoch}. Check that ${machine.url} leads to no old copy of the replica`;
  return { ...machine, state: 'unusable', code: 'OLD_COPY', why };
}

/** True if the shown measurement is not one that was computed for this machine. Nothing was computed for an adopted one. */
const isOtherMachine = (machine: Machine, shownByMachine: string | null): boolean =>
  !machine.isAdopted && shownByMachine !== machine.measurement && shownByMachine !== machine.secondMeasurement;

const otherMachineText = ({ url, folder }: Machine): string =>
  `${url} runs another machine than ${folder} describes: check where that address leads, what was deployed there, and the host's version of QEMU. If [machine] in the fleet file was wrong for a new machine, see "A machine that never had keys" in docs/reference/fleet-file.md`;

/**
 * Finds the state of a machine that has no keys yet, and so offers Onboard. The measurement that it shows is unsigned,
 * and only helps to notice a wrong address. That is enough here, since a KMS verifies the machine's evidence before it
 * hands keys over.
 */
async function lookAtSetup(machine: Machine): Promise<NotServing> {
  const inSetup = (code: Code, why: string): NotServing => ({ ...machine, state: 'onboarding', code, why });
  try {
    const { mrAggregated } = await callOnboard(onboardUrl(machine), Onboard.method.getAttestationInfo);
    if (isOtherMachine(machine, hex(mrAggregated))) return inSetup('OTHER_MACHINE', otherMachineText(machine));
    // Only advice depends on this answer, so its failure is no fault.
    const setup = await callOnboard(onboardUrl(machine), Onboard.method.getSetupStatus).catch(() => null);
    return { ...inSetup('WAITING_FOR_KEYS', 'it waits for its keys'), hasKeys: setup?.provisioned ?? false };
  } catch (error) {
    const why = `${machine.url} leads to a machine in setup, and the request for that machine's measurement has failed: ${messageChain(error)}`;
    return inSetup('UNUSABLE', why);
  }
}

/**
 * Finds the state of a machine that has answered on its main port. The admin token is sent only after the machine's
 * certificate has shown a verified root and the expected measurement.
 * @param health the machine's answer to /health
 */
async function lookAtServing(fleet: FleetFile, machine: Machine, health: MainAnswer): Promise<Serving> {
  const { name, url } = machine;
  const { certificate, clockAhead, replica: id } = health;
  const { rootEpoch, root, measurement, evidence } = identifyByCertificate(fleet, name, url, certificate);
  if (isOtherMachine(machine, measurement)) throw stoppedAt('OTHER_MACHINE', name, otherMachineText(machine));
  if (!id) throw refused(`${url} shows no process id. A fleet needs replicas of dstack-node 0.7 or later`);
  await saveRootCa(fleet, rootEpoch, root, url);
  const port = await openAdminPort(fleet, machine, rootEpoch, id);
  if (port !== null) await noteShownLeak(fleet, port.roots, rootEpoch);
  const isReady = port?.status.ready ?? (await askMainPort(url, '/ready')).status === 200;
  const digest = digestWithoutGetMeta(fleet, port);
  // GetMeta is called only if the policy's digest is still unknown, since it waits for a slow policy.
  const meta = digest === null ? await metaOf(url, certificate).catch(() => null) : null;
  return {
    ...machine,
    // An adopted machine may have been upgraded in place, so the measurement that it shows now replaces the recorded
    // one.
    ...(machine.isAdopted && { measurement }),
    state: 'serving',
    rootEpoch,
    isReady,
    evidence,
    host: evidence && orNull(DstackError, () => hex(claimedDeviceId(decodeAttestation(evidence).platform))),
    id,
    shownLog: meta?.auditCheckpoint ? hex(meta.auditCheckpoint.log) : null,
    policyDigest: digest ?? digestIn(meta),
    revision: port?.status.policyRevision ?? revisionIn(meta),
    clockAhead,
    port,
  };
}

/**
 * The digest of a replica's policy, as far as it is known without a call of GetMeta; otherwise null. For a policy on a
 * chain it is "": such a policy has no digest, and GetMeta would cause a request to the chain, which costs money.
 */
function digestWithoutGetMeta({ config }: FleetFile, port: AdminPort | null): string | null {
  if (port?.status.policyDigest) return port.status.policyDigest;
  return config.authApi.type === 'chain' ? '' : null;
}

/** The policy's digest in an answer to GetMeta. It is "" if the policy has none, and null if there is no answer. */
function digestIn(meta: GetMetaResponse | null): string | null {
  return meta === null ? null : (meta.replica?.policyDigest ?? '');
}

/**
 * The policy's revision in an answer to GetMeta, or null if it names none. GetMeta shows only the number, so the other
 * fields are empty.
 */
function revisionIn(meta: GetMetaResponse | null): ShownRevision | null {
  const number = meta?.replica?.policyRevision ?? 0;
  return number === 0 ? null : { number, hash: '', isRefusing: false };
}

/**
 * Records the first safe root epoch in the fleet's folder, if the replica shows that a root before the one that it
 * serves has leaked. The root after the last leaked one must itself be shown as not leaked.
 */
async function noteShownLeak(fleet: FleetFile, roots: readonly HeldRoot[], servedEpoch: number): Promise<void> {
  const lastLeaked = roots.slice(0, servedEpoch).findLastIndex(({ leaked }) => leaked);
  const firstSafe = lastLeaked + 1;
  if (lastLeaked >= 0 && roots[firstSafe]?.leaked === false) await noteFirstSafeEpoch(fleet, firstSafe);
}

/**
 * Reads the machine's admin port with its admin token. Returns null if the machine has no admin address, or if it
 * serves an earlier root than the token was made for. Such a root may have leaked, and then the thief could be
 * answering.
 * @param id the process id that the main port has shown, which the admin port must repeat
 */
async function openAdminPort(
  fleet: FleetFile,
  machine: Machine,
  rootEpoch: number,
  id: string,
): Promise<AdminPort | null> {
  const { name, url, admin } = machine;
  if (admin === null) return null;
  const token = tokenOf(fleet, machine);
  if (rootEpoch < token.firstEpoch) return null;
  const rootCa = admin.startsWith('https:') ? caFile(fleet, rootEpoch) : null;
  const call = createAdminCall({ config: null, address: admin, token: token.text, rootCa, replica: id });
  return readAdminPort(call).catch((error: unknown) => {
    if (!(error instanceof DstackError)) throw error;
    if (!(error instanceof OtherReplica)) throw stoppedAt('ADMIN_PORT_FAILS', name, messageChain(error));
    const text = `${admin} is not the admin port of the KMS at ${url}, or that KMS has just restarted. If this persists, correct the wrong address${adoptAgainAdvice(machine)}`;
    throw stoppedAt('OTHER_MACHINE', name, text);
  });
}

/** Asks an admin port for the replica's roots, status and list of audit logs. */
async function readAdminPort(call: AdminCall): Promise<AdminPort> {
  // This call makes the replica catch up with its policy. It comes first, so that the status shows the result.
  const report = await call(Admin.method.listRootEpochs, {}, SLOW_CALL_MS);
  const status = await call(Admin.method.getStatus, {}, SLOW_CALL_MS);
  if (report.epochs.length === 0 || status.version === '')
    throw refused('the response is not that of a KMS. Check its admin address');
  // A fault of the audit log must not prevent a backup or a handover of the roots, so it is only reported.
  const logs = await fetchList(call, false).catch((error: unknown) => {
    if (error instanceof OtherReplica) throw error;
    return { logs: [], alarms: [], problems: [messageChain(error)] };
  });
  const { findings } = report;
  return {
    call,
    status,
    roots: heldRoots(report),
    findings,
    applications: applicationReportIn(report, findings),
    logs,
  };
}

/**
 * Sorts a replica's sentences about applications into three lists that do not overlap, as those of its response do. A
 * sentence in `applicationProblems` is a problem if `problems` has it too, and otherwise only a doubt. The notes are
 * those that are neither such a sentence nor a finding.
 */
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
  if (machine.zone !== undefined && machine.measurement === null)
    return { ...machine, state: 'unverified', code: 'NEW_REPLICA', why: 'it is not verified yet' };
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
    const { clockAhead } = health;
    const hasUnknownRoot = error instanceof UnknownRoot;
    return { ...machine, state: 'unusable', code, why: messageChain(error), clockAhead, hasUnknownRoot };
  }
}

/**
 * The measurement that a KMS of this fleet shows. It is not verified, so it may be used to tell machines apart and to
 * remove one from the policy, but never to allow one.
 */
export async function shownMeasurement(fleet: FleetFile, { name, url }: ReplicaEntry): Promise<string | null> {
  const { certificate } = await askMainPort(url, '/health');
  return identifyByCertificate(fleet, name, url, certificate).measurement;
}

/**
 * The digest of the policy by which a KMS of this fleet decides; "" if that has none. It needs no admin token.
 * @throws DstackError if the KMS or its policy gives no answer, or no verified root has signed its certificate
 */
export async function shownDigest(fleet: FleetFile, { name, url }: Pick<Machine, 'name' | 'url'>): Promise<string> {
  const { certificate } = await askMainPort(url, '/health');
  identifyByCertificate(fleet, name, url, certificate);
  return digestIn(await metaOf(url, certificate)) ?? '';
}

/** The roots that a replica lists on its admin port, by root epoch. They are not verified. */
export function heldRoots({ epochs }: RootEpochsResponse): HeldRoot[] {
  return epochs.map((one) => ({ ...rootOf(one), state: one.state, chainHash: hex(one.chainHash), leaked: one.leaked }));
}

/**
 * Finds the verified root that has signed a KMS's certificate. Returns that root, and the certificate's evidence with
 * the measurement that it claims. The evidence is not verified.
 * @throws Stopped if no verified root has signed the certificate
 */
function identifyByCertificate(fleet: FleetFile, name: string, url: string, certificate: Uint8Array) {
  checkKmsUsage(certificate);
  const { tbs, signature } = parseCertificate(certificate);
  const roots = trustedRoots(fleet);
  const rootEpoch = roots.findIndex(
    ({ ca_pubkey: key }) => key !== '' && verifyP256(Buffer.from(key, 'hex'), tbs, signature),
  );
  const root = roots[rootEpoch];
  if (root === undefined)
    throw new UnknownRoot('REFUSED', [finding('OTHER_MACHINE', name, unverifiedRootText(fleet, url))]);
  const evidence = attestationIn(certificatePem(certificate));
  return { rootEpoch, root, evidence, measurement: evidence ? hex(aggregatedMeasurement(evidence)) : null };
}

function unverifiedRootText(fleet: FleetFile, url: string): string {
  const cause = `${url} serves a root that was not verified here`;
  // `apply` records the first root before it lets a machine serve, so such a folder has lost files.
  const hasLostRoots = trustedRoots(fleet).length === 0 && readMachines(fleet).some(({ expectedRoot }) => expectedRoot);
  if (hasLostRoots)
    return `${cause}, and this folder has lost roots/. Put a copy back, or see "The workstation is lost" in docs/guides/disaster-recovery.md`;
  const oldFolder = `${cause}. If a colleague has rotated the root, this folder is an old copy: use theirs instead`;
  // No root is adopted while a leaked one is being replaced.
  if (isReplacingRoot(recordsOf(fleet).leak)) return `${oldFolder}, and begin the steps after the leak again there`;
  return `${oldFolder}. Otherwise, if that root is yours, set root_ca in ${fleet.path} to the path of a copy of its CA certificate that you have verified, and run \`dstack fleet apply\`. See "Adopt a fleet" in docs/guides/run-a-kms.md`;
}
