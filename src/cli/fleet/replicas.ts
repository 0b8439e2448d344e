// Finds out the state of each machine. A machine counts as serving only with a certificate from a trusted root.
import { z } from 'zod';
import { Admin as AdminService } from '../../../gen/dstack/kms/v1/admin_pb.js';
import { byName } from './by-name.js';
import { aggregatedMeasurement } from '../../attestation/wire/aggregated-measurement.js';
import { checkKmsUsage } from '../../client/kms-server-trust.js';
import { raTlsConnect } from '../../client/ra-tls-connect.js';
import { defaultRoute } from '../../http/client/route.js';
import { attestationIn } from '../../kms/rpc-certificate.js';
import { verifyP256 } from '../../lib/crypto/p256.js';
import { hex } from '../../lib/encoding/hex.js';
import { DstackError, messageChain } from '../../lib/errors/base.js';
import { CommandError } from '../../lib/errors/command-error.js';
import { parseCertificate } from '../../lib/x509/certificate.js';
import { certificatePem } from '../../lib/x509/pem.js';
import { callUrl } from '../call-url.js';
import { type AdminCall, createAdminCall } from '../kms/admin-client.js';
import { isServing } from '../kms/onboard-client.js';
import { tokenOf } from './admin-tokens.js';
import type { FleetFile } from './fleet-file.js';
import { type Machine, readMachines } from './machines.js';
import { refused, type Run } from './run.js';
import { caFile, keepCa, rootSchema, trustedRoots } from './trusted-roots.js';
import { hostOf, portOf } from './fleet-schema.js';

/** Milliseconds. */
const CONNECT_MS = 5_000;
const NOTICE_MS = 8_000;
export const SLOW_CALL_MS = 35_000;

const texts = z.array(z.string()).default([]);
/** The defaults stand for the fields that a KMS of 0.3 lacks. */
const statusSchema = z.object({
  version: z.string(),
  ready: z.boolean(),
  checks: z.array(z.object({ name: z.string(), status: z.string(), reason: z.string(), detail: z.string() })),
  handover: z.string(),
  handover_seconds_left: z.number(),
  policy_digest: z.string().default(''),
  shared_settings: z.array(z.object({ name: z.string(), value: z.string() })).default([]),
  backed_up_hash: z.string().default(''),
  need_restart: texts,
});
const epochsSchema = z.object({
  epochs: z.array(rootSchema.extend({ state: z.string(), chain_hash: z.string(), leaked: z.boolean().optional() })),
  problems: texts,
  notes: texts,
  application_problems: texts,
});

export interface Admin {
  readonly call: AdminCall;
  readonly status: z.infer<typeof statusSchema>;
  readonly roots: z.infer<typeof epochsSchema>;
}

export interface Serving extends Machine {
  readonly state: 'serving';
  readonly rootEpoch: number;
  readonly isReady: boolean;
  /** The evidence in its certificate, which is not verified. */
  readonly evidence: Uint8Array | null;
  /** null without an admin port, and while its token must not be sent. */
  readonly port: Admin | null;
}

export type Administered = Serving & { readonly port: Admin };
export type Replica =
  | Serving
  | (Machine & { readonly state: 'down' | 'onboarding' | 'unusable'; readonly why: string });

export const serves = (replica: Replica): replica is Serving => replica.state === 'serving';
export const isAdministered = (replica: Replica): replica is Administered => serves(replica) && replica.port !== null;
export const isListed = (fleet: FleetFile, { name }: Machine): boolean =>
  fleet.replicas.some((one) => one.name === name);

/** False if its disk is full, or nearly so. */
export const hasRoom = ({ port }: Serving): boolean =>
  !port?.status.checks.some(({ name, status }) => name === 'audit log' && status !== 'ok');

export function onboardUrl({ url }: Machine): URL {
  return new URL(`http://${new URL(url).hostname}:${portOf(url)}`);
}

/** The machines that fleet.toml lists, or those that it no longer does. */
export function lookAt({ fleet, without, say }: Run, which: 'listed' | 'leaving'): Promise<readonly Replica[]> {
  const machines = readMachines(fleet).filter(
    (one) => isListed(fleet, one) === (which === 'listed') && !without.includes(one.name),
  );
  return Promise.all(
    machines.map((machine) => {
      const notice = setTimeout(say, NOTICE_MS, `${machine.name} is slow to answer. It may be waiting for its policy.`);
      return look(fleet, machine).finally(() => clearTimeout(notice));
    }),
  );
}

/** @throws CommandError unless every listed replica answers on its admin port */
export async function wholeFleet(run: Run): Promise<readonly [Administered, ...Administered[]]> {
  const replicas = await lookAt(run, 'listed');
  const absent = run.fleet.replicas.flatMap(({ name }) => {
    const replica = replicas.find((one) => one.name === name);
    if (run.without.includes(name) || (replica !== undefined && isAdministered(replica))) return [];
    if (replica === undefined) return `${name} is new: run \`dstack fleet apply\` first`;
    return `${name}: ${serves(replica) ? 'it has no usable admin port' : replica.why}. Mend that, or add --without ${name}`;
  });
  const [first, ...rest] = replicas.filter(isAdministered);
  if (absent.length === 0 && first !== undefined) return [first, ...rest];
  throw new CommandError('UNAVAILABLE', absent.join('\n') || 'no replica is left to ask');
}

export async function look(fleet: FleetFile, machine: Machine): Promise<Replica> {
  let certificate: Uint8Array;
  try {
    certificate = await certificateAt(machine.url);
  } catch (error) {
    return (await isServing(onboardUrl(machine)))
      ? { ...machine, state: 'onboarding', why: 'it waits for its keys' }
      : { ...machine, state: 'down', why: messageChain(error) };
  }
  return serving(fleet, machine, certificate).catch((error: unknown) => {
    if (!(error instanceof DstackError)) throw error;
    return { ...machine, state: 'unusable', why: messageChain(error) };
  });
}

/** The measurement that a KMS of this fleet shows. It serves to tell machines apart and to unlist one, never to list one. */
export async function shownMeasurement(fleet: FleetFile, url: string): Promise<string | null> {
  return identify(fleet, url, await certificateAt(url)).measurement;
}

export function fieldsOf<T>(schema: z.ZodType<T>, response: unknown, { name }: Machine): T {
  const { data } = schema.safeParse(response);
  if (data === undefined) throw refused(`the response of ${name} is not that of a KMS of release 0.3 or later`);
  return data;
}

export async function callForRoots(
  replica: Machine,
  call: AdminCall,
  method: string,
  message = {},
): Promise<Admin['roots']> {
  return fieldsOf(epochsSchema, await byName(AdminService, call, method, message, SLOW_CALL_MS), replica);
}

async function serving(fleet: FleetFile, machine: Machine, certificate: Uint8Array): Promise<Serving> {
  const { url, admin } = machine;
  const { rootEpoch, root, measurement, evidence } = identify(fleet, url, certificate);
  if (!machine.isAdopted && measurement !== machine.measurement && measurement !== machine.secondMeasurement)
    throw refused(
      `${url} runs another machine than ${machine.folder} describes: check where that address leads, and what was deployed there`,
    );
  await keepCa(fleet, rootEpoch, root, url);
  // An adopted machine may have been upgraded in place.
  const current = machine.isAdopted ? { ...machine, measurement } : machine;
  const found = { ...current, evidence, state: 'serving', rootEpoch } as const;
  const token = admin === null ? null : tokenOf(fleet, machine);
  if (token === null || rootEpoch < token.firstEpoch) {
    const { status } = await callUrl(new URL('/ready', url), { timeoutMs: SLOW_CALL_MS, maxAnswer: 64 * 1024 });
    return { ...found, isReady: status === 200, port: null };
  }
  const rootCa = admin?.startsWith('https:') ? caFile(fleet, rootEpoch) : null;
  const call = createAdminCall({ config: null, address: admin, token: token.text, rootCa });
  // This call makes the replica follow its policy, so it comes first.
  const roots = await callForRoots(machine, call, 'ListRootEpochs');
  const status = fieldsOf(statusSchema, await byName(AdminService, call, 'GetStatus', {}, SLOW_CALL_MS), machine);
  return { ...found, isReady: status.ready, port: { call, status, roots } };
}

function identify(fleet: FleetFile, url: string, certificate: Uint8Array) {
  checkKmsUsage(certificate);
  const [{ tbs, signature }, roots] = [parseCertificate(certificate), trustedRoots(fleet)];
  const rootEpoch = roots.findIndex(
    ({ ca_pubkey: key }) => key !== '' && verifyP256(Buffer.from(key, 'hex'), tbs, signature),
  );
  const root = roots[rootEpoch];
  if (root === undefined)
    throw refused(
      `${url} serves a root that was not verified here. If it is yours, name its verified certificate in root_ca, and run \`dstack fleet apply\``,
    );
  const evidence = attestationIn(certificatePem(certificate));
  return { rootEpoch, root, evidence, measurement: evidence ? hex(aggregatedMeasurement(evidence)) : null };
}

/** The handshake shows that the server has this certificate's key. */
async function certificateAt(url: string): Promise<Uint8Array> {
  let shown: Uint8Array = new Uint8Array();
  const check = async (certificate: Uint8Array): Promise<null> => ((shown = certificate), null);
  const { socket } = await raTlsConnect({
    host: hostOf(url),
    port: portOf(url),
    trust: { rootPem: null, check },
    client: null,
    openTransport: defaultRoute(),
    connectTimeoutMs: CONNECT_MS,
    signal: AbortSignal.timeout(2 * CONNECT_MS),
  });
  socket.destroy();
  return shown;
}
