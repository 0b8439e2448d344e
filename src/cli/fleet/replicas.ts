// Finds out the state of each machine. A machine counts as serving only with a certificate from a trusted root.
import {
  Admin as AdminService,
  type EpochFinding,
  type GetStatusResponse,
  type RootEpochsResponse,
} from '../../../gen/dstack/kms/v1/admin_pb.js';
import { Onboard } from '../../../gen/dstack/kms/v1/onboard_pb.js';
import { claimedPpid } from '../../attestation/dcap/pck-chain.js';
import { parseSnpReport } from '../../attestation/sev-snp/report.js';
import { parseQuote } from '../../attestation/tdx/quote.js';
import { aggregatedMeasurement } from '../../attestation/wire/aggregated-measurement.js';
import { decodeAttestation } from '../../attestation/wire/decode.js';
import { checkKmsUsage } from '../../client/kms-server-trust.js';
import { peerNamedIn } from '../../client/released-sentences.js';
import type { Revision } from '../../kms/policy/revision.js';
import { attestationIn } from '../../kms/rpc-certificate.js';
import { verifyP256 } from '../../lib/crypto/p256.js';
import { sha256 } from '../../lib/crypto/sha256.js';
import { hex } from '../../lib/encoding/hex.js';
import { DstackError, messageChain, orNull } from '../../lib/errors/base.js';
import { parseCertificate } from '../../lib/x509/certificate.js';
import { certificatePem } from '../../lib/x509/pem.js';
import { fetchList, type RemoteLogs } from '../audit/remote-logs.js';
import { type AdminCall, createAdminCall, OtherReplica } from '../kms/admin-client.js';
import { callOnboard, isServing } from '../kms/onboard-client.js';
import { tokenOf } from './admin-tokens.js';
import { type Code, Stopped, stoppedAt } from './finding.js';
import type { FleetFile } from './fleet-file.js';
import { portOf } from './fleet-schema.js';
import { readLeak } from './leak-file.js';
import { type Machine, measurementsOf, readMachines } from './machines.js';
import { askMainPort, type MainAnswer, metaOf, SLOW_CALL_MS } from './main-port.js';
import { noteLeakMark } from './past-leaks.js';
import { refused, type Run } from './run.js';
import { caFile, keepCa, type Root, rootOf, trustedRoots } from './trusted-roots.js';

/** Milliseconds. */
const NOTICE_MS = 8_000;
const REGISTERED = new Set(['retired', 'current', 'registered']);

export type HeldRoot = Root & { readonly state: string; readonly chainHash: string; readonly leaked: boolean };

export interface Admin {
  readonly call: AdminCall;
  readonly status: GetStatusResponse;
  /** By root epoch. */
  readonly roots: readonly HeldRoot[];
  readonly findings: readonly Pick<EpochFinding, 'code' | 'peer' | 'text'>[];
  /** By its own log alone. A doubt is a problem where nothing shows that a guest is concerned. */
  readonly applications: Readonly<Record<'problems' | 'doubts' | 'notes', readonly string[]>>;
  /** null for a KMS of 0.3. */
  readonly logs: RemoteLogs | null;
}

/** The highest revision of the policy that a replica has seen. Without an admin port, its hash is "". */
export interface ShownRevision extends Revision {
  /** True if the policy lacks it. */
  readonly isRefusing: boolean;
}

export interface Serving extends Machine {
  readonly state: 'serving';
  readonly rootEpoch: number;
  readonly isReady: boolean;
  /** The evidence in its certificate, which is not verified. */
  readonly evidence: Uint8Array | null;
  /** The device id in that evidence; null if that names none. */
  readonly host: string | null;
  /** The id of its process, which every response of its admin port has had too; null before release 0.5. */
  readonly id: string | null;
  /** The name of its audit log as its main port shows it. It stands in for a missing id. */
  readonly shownLog: string | null;
  /** "" for a policy that has no digest; null if the replica has not shown whether its policy has one. */
  readonly policyDigest: string | null;
  /** null under a policy without numbers, and before dstack-node 0.6. */
  readonly revision: ShownRevision | null;
  readonly clockAhead: MainAnswer['clockAhead'];
  /** null without an admin port, and while its token must not be sent. */
  readonly port: Admin | null;
}

export interface NotServing extends Machine {
  readonly state: 'down' | 'onboarding' | 'unusable';
  readonly code: Code;
  readonly why: string;
  readonly clockAhead?: MainAnswer['clockAhead'];
}

export type Administered = Serving & { readonly port: Admin };
export type Replica = Serving | NotServing;

export const serves = (replica: Replica): replica is Serving => replica.state === 'serving';
export const isAdministered = (replica: Replica): replica is Administered => serves(replica) && replica.port !== null;
/** False too where the machine without keys at its address is another one, or does not show which. */
export const lacksKeys = (replica: Replica): boolean => !serves(replica) && replica.code === 'WAITING_FOR_KEYS';
export const isListed = (fleet: FleetFile, { name }: Machine): boolean =>
  fleet.replicas.some((one) => one.name === name);

/** The names of the listed machines, by measurement. */
export function listedMachines(fleet: FleetFile): ReadonlyMap<string, string> {
  const machines = readMachines(fleet).filter((one) => isListed(fleet, one));
  return new Map(machines.flatMap((machine) => measurementsOf(machine).map((one) => [one, machine.name])));
}

/** A KMS of 0.3 shows neither its settings nor its policy, and knows neither stays nor leaks. */
export const isFrom04 = (replica: Replica): boolean =>
  isAdministered(replica) && replica.port.status.sharedSettings.length > 0;

/** False if its disk is full, or nearly so. */
export const hasRoom = ({ port }: Serving): boolean =>
  !port?.status.checks.some(({ name, status }) => name === 'audit log' && status !== 'ok');

/** The newest registered root that a replica holds. */
export function newestHeld({ port, rootEpoch }: Serving): number {
  return Math.max(rootEpoch, port?.roots.findLastIndex(({ state }) => REGISTERED.has(state)) ?? 0);
}

export function onboardUrl({ url }: Machine): URL {
  return new URL(`http://${new URL(url).hostname}:${portOf(url)}`);
}

/** The machines that fleet.toml lists, or those that it no longer does. */
export function lookAt({ fleet, without, say }: Run, which: 'listed' | 'leaving'): Promise<readonly Replica[]> {
  const machines = readMachines(fleet).filter(
    (one) => isListed(fleet, one) === (which === 'listed') && !without.includes(one.name),
  );
  const leaked = which === 'leaving' ? (readLeak(fleet)?.rootEpoch ?? 0) - 1 : -1;
  return Promise.all(
    machines.map(async (machine) => {
      const notice = setTimeout(say, NOTICE_MS, `${machine.name} is slow to answer. It may be waiting for its policy.`);
      const replica = await look(fleet, machine).finally(() => clearTimeout(notice));
      if (!serves(replica) || newestHeld(replica) >= leaked) return replica;
      // The steps after a leak take the keys, the policy in force and a log from the old machines.
      const why = `it lacks root epoch ${leaked}. Check that ${machine.url} leads to no old copy`;
      return { ...machine, state: 'unusable', code: 'OLD_COPY', why };
    }),
  );
}

export async function look(fleet: FleetFile, machine: Machine): Promise<Replica> {
  let health: MainAnswer;
  try {
    health = await askMainPort(machine.url, '/health');
  } catch (error) {
    return (await isServing(onboardUrl(machine)))
      ? onboarding(machine)
      : { ...machine, state: 'down', code: 'DOWN', why: messageChain(error) };
  }
  return serving(fleet, machine, health).catch((error: unknown) => {
    if (!(error instanceof DstackError)) throw error;
    const code = (error instanceof Stopped && error.findings[0]?.code) || 'UNUSABLE';
    return { ...machine, state: 'unusable', code, why: messageChain(error), clockAhead: health.clockAhead };
  });
}

/** The measurement that a KMS of this fleet shows. It serves to tell machines apart and to unlist one, never to list one. */
export async function shownMeasurement(fleet: FleetFile, { name, url }: Record<'name' | 'url', string>) {
  return identify(fleet, name, url, (await askMainPort(url, '/health')).certificate).measurement;
}

export function heldRoots({ epochs }: RootEpochsResponse): HeldRoot[] {
  return epochs.map((one) => ({ ...rootOf(one), state: one.state, chainHash: hex(one.chainHash), leaked: one.leaked }));
}

const isOther = (machine: Machine, shown: string | null): boolean =>
  !machine.isAdopted && shown !== machine.measurement && shown !== machine.secondMeasurement;

const otherMachine = ({ url, folder }: Machine): string =>
  `${url} runs another machine than ${folder} describes: check where that address leads, what was deployed there, and the host's version of QEMU`;

/** The measurement that it shows is unsigned. Whoever gives it keys verifies its evidence. */
async function onboarding(machine: Machine): Promise<NotServing> {
  const found = (code: Code, why: string): NotServing => ({ ...machine, state: 'onboarding', code, why });
  return callOnboard(onboardUrl(machine), Onboard.method.getAttestationInfo).then(
    ({ mrAggregated }) =>
      isOther(machine, hex(mrAggregated))
        ? found('OTHER_MACHINE', otherMachine(machine))
        : found('WAITING_FOR_KEYS', 'it waits for its keys'),
    (error: unknown) =>
      found(
        'UNUSABLE',
        `${machine.url} leads to a machine in setup that does not show which one it is: ${messageChain(error)}`,
      ),
  );
}

async function serving(fleet: FleetFile, machine: Machine, health: MainAnswer): Promise<Serving> {
  const { name, url, admin } = machine;
  const { certificate, clockAhead, replica: id = null } = health;
  const { rootEpoch, root, measurement, evidence } = identify(fleet, name, url, certificate);
  if (isOther(machine, measurement)) throw stoppedAt('OTHER_MACHINE', name, otherMachine(machine));
  await keepCa(fleet, rootEpoch, root, url);
  const token = admin === null ? null : tokenOf(fleet, machine);
  let port: Admin | null = null;
  if (token !== null && rootEpoch >= token.firstEpoch) {
    const rootCa = admin?.startsWith('https:') ? caFile(fleet, rootEpoch) : null;
    const call = createAdminCall({ config: null, address: admin, token: token.text, rootCa, replica: id });
    port = await administered(call, id).catch((error: unknown) => {
      if (!(error instanceof DstackError)) throw error;
      throw error instanceof OtherReplica
        ? stoppedAt('OTHER_MACHINE', name, `${admin} is not the admin port of the KMS at ${url}, or it has restarted`)
        : stoppedAt('ADMIN_PORT_FAILS', name, messageChain(error));
    });
  }
  const firstSafe = (port?.roots.slice(0, rootEpoch).findLastIndex(({ leaked }) => leaked) ?? -1) + 1;
  if (firstSafe > 0 && port?.roots[firstSafe]?.leaked === false) await noteLeakMark(fleet.directory, firstSafe);
  const isReady = port?.status.ready ?? (await askMainPort(url, '/ready')).status === 200;
  // The status has no digest if the policy is slow either, and GetMeta waits. A chain has none, and charges for asking.
  const digest = port?.status.policyDigest || (fleet.config.authApi.type === 'chain' ? '' : null);
  const meta = id === null || digest === null ? await metaOf(url, certificate).catch(() => null) : null;
  const number = meta?.replica?.policyRevision ?? 0;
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
    policyDigest: digest ?? (meta && (meta.replica?.policyDigest ?? '')),
    revision: port?.status.policyRevision ?? (number === 0 ? null : { number, hash: '', isRefusing: false }),
    clockAhead,
    port,
  };
}

async function administered(call: AdminCall, id: string | null): Promise<Admin> {
  // This call makes the replica follow its policy, so it comes first.
  const report = await call(AdminService.method.listRootEpochs, {}, SLOW_CALL_MS);
  const status = await call(AdminService.method.getStatus, {}, SLOW_CALL_MS);
  if (report.epochs.length === 0 || status.version === '')
    throw refused('the response is not that of a KMS of release 0.3 or later');
  // No fault of a log may keep the roots in.
  const logs = await fetchList(call, false).catch((error: unknown) => {
    if (error instanceof OtherReplica) throw error;
    return { logs: [], alarms: [], problems: [messageChain(error)], hasId: id !== null };
  });
  const { problems, notes, applicationProblems: ofApps } = report;
  const released = problems.filter((text) => !ofApps.includes(text));
  const findings =
    id === null ? released.map((text) => ({ code: 'EPOCHS', peer: peerNamedIn(text), text })) : report.findings;
  const applications = {
    problems: ofApps.filter((text) => problems.includes(text)),
    doubts: ofApps.filter((text) => !problems.includes(text)),
    notes: notes.filter((text) => !ofApps.includes(text) && !findings.some((one) => one.text === text)),
  };
  return { call, status, roots: heldRoots(report), findings, applications, logs };
}

function identify(fleet: FleetFile, name: string, url: string, certificate: Uint8Array) {
  checkKmsUsage(certificate);
  const [{ tbs, signature }, roots] = [parseCertificate(certificate), trustedRoots(fleet)];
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

function hostIn(evidence: Uint8Array): string | null {
  const { platform } = decodeAttestation(evidence);
  if (platform.kind === 'sev-snp') return hex(sha256(parseSnpReport(platform.report).chipId));
  return 'quote' in platform ? hex(sha256(claimedPpid(parseQuote(platform.quote)))) : null;
}
