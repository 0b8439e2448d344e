// The states in which the commands can find a machine, and simple questions about them. look.ts finds the state out.
import type { GetStatusResponse } from '../../../../gen/dstack/kms/v1/admin_pb.ts';
import type { Revision } from '../../../kms/authorization/revision.ts';
import type { RemoteLogs } from '../../audit/remote-logs.ts';
import type { AdminCall } from '../../shared/admin/admin-client.ts';
import type { Code } from '../finding.ts';
import type { FleetFile } from '../../shared/fleet-file/fleet-file.ts';
import { portOf } from '../../shared/fleet-file/fleet-schema.ts';
import { type Machine, readMachines } from '../folder/machines.ts';
import type { Root } from '../../shared/fleet-folder/roots.ts';
import { measurementsOf } from '../machines/machines.ts';
import type { MainAnswer } from './main-port.ts';

const REGISTERED = new Set(['retired', 'current', 'registered']);

/** A root as a replica lists it on its admin port. */
export interface HeldRoot extends Root {
  readonly state: string;
  readonly chainHash: string;
  readonly leaked: boolean;
}

/** Something that a replica has found about its own epochs, or about a peer. */
export interface ReportedFinding {
  readonly code: string;
  /** The URL of the peer that it concerns, or "". */
  readonly peer: string;
  readonly text: string;
}

/** A replica's report on the applications, which it makes from its own audit log. */
export interface ApplicationReport {
  readonly problems: readonly string[];
  /** Possible problems, where nothing shows that a guest is affected. */
  readonly doubts: readonly string[];
  readonly notes: readonly string[];
}

/** A replica's answers on its admin port, and the means to call that port again. */
export interface AdminPort {
  readonly call: AdminCall;
  readonly status: GetStatusResponse;
  /** By root epoch. */
  readonly roots: readonly HeldRoot[];
  readonly findings: readonly ReportedFinding[];
  readonly applications: ApplicationReport;
  readonly logs: RemoteLogs;
}

/** The highest revision of the policy that a replica has seen. Without an admin port, its hash is "". */
export interface ShownRevision extends Revision {
  /** True if the replica releases nothing, because its policy lacks that revision. */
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
  /** The id of its process, which every response of its admin port has had too. */
  readonly id: string;
  /** The name of its audit log as its main port shows it; null if that port was not asked for it. */
  readonly shownLog: string | null;
  /** "" for a policy that has no digest; null if the replica has not shown whether its policy has one. */
  readonly policyDigest: string | null;
  /** null under a policy without numbers. */
  readonly revision: ShownRevision | null;
  readonly clockAhead: MainAnswer['clockAhead'];
  /** null without an admin port, and while its token must not be sent. */
  readonly port: AdminPort | null;
}

export interface NotServing extends Machine {
  /** An `unverified` machine has no measurement yet, and is not asked. */
  readonly state: 'unverified' | 'down' | 'onboarding' | 'unusable';
  readonly code: Code;
  /** The reason in words, for a message. */
  readonly why: string;
  /** True if a machine in its setup says that it has root keys already, as after a restore. That is not verified. */
  readonly hasKeys?: boolean;
  /** True if it serves a root that the fleet's folder has not verified. */
  readonly hasUnknownRoot?: boolean;
  readonly clockAhead?: MainAnswer['clockAhead'];
}

/** A replica that serves, and has answered on its admin port. */
export interface Administered extends Serving {
  readonly port: AdminPort;
}
export type Replica = Serving | NotServing;

export const serves = (replica: Replica): replica is Serving => replica.state === 'serving';
export const isDown = (machine: Machine | Replica): machine is NotServing =>
  'state' in machine && machine.state === 'down';
export const answersOnAdminPort = (replica: Replica): replica is Administered =>
  serves(replica) && replica.port !== null;
/**
 * True if the machine is in its setup and waits for its keys, and has shown no other measurement than the expected one.
 */
export const lacksKeys = (replica: Replica): boolean => !serves(replica) && replica.code === 'WAITING_FOR_KEYS';
export const stateOfRoot = ({ port }: Administered, epoch: number): string | undefined => port.roots[epoch]?.state;
/** True if it serves the first root, and its policy does not know that root. */
export const lacksRegistration = (one: Administered): boolean =>
  one.rootEpoch === 0 && stateOfRoot(one, 0) === 'unregistered';
/** The names of these machines, for a message. */
export const namesOf = (machines: readonly Pick<Machine, 'name'>[]): string =>
  machines.map(({ name }) => name).join(', ');
/** True if fleet.toml has an entry with the machine's name. */
export const isInFleetFile = (fleet: FleetFile, { name }: Machine): boolean =>
  fleet.replicas.some((one) => one.name === name);

/** Maps each measurement of a machine that fleet.toml lists to that machine's name. */
export function listedNamesByMeasurement(fleet: FleetFile): ReadonlyMap<string, string> {
  const machines = readMachines(fleet).filter((one) => isInFleetFile(fleet, one));
  return new Map(machines.flatMap((machine) => measurementsOf(machine).map((one) => [one, machine.name])));
}

/**
 * False if the replica's audit log reports a fault, as when its disk is full or nearly so. Without an admin port,
 * nothing is known, and it is true.
 */
export const hasRoomForAuditLog = ({ port }: Serving): boolean =>
  !port?.status.checks.some(({ name, status }) => name === 'audit log' && status !== 'ok');

/**
 * The epoch of the newest root that a replica holds and that the policy has registered. Without an admin port, only the
 * root that it serves is known.
 */
export function newestHeldRootEpoch({ port, rootEpoch }: Serving): number {
  return Math.max(rootEpoch, port?.roots.findLastIndex(({ state }) => REGISTERED.has(state)) ?? 0);
}

/**
 * The address of a machine's Onboard service. Until it has keys, a machine answers at its own host and port, but over
 * plain HTTP.
 */
export function onboardUrl({ url }: Pick<Machine, 'url'>): URL {
  return new URL(`http://${new URL(url).hostname}:${portOf(url)}`);
}
