// A fleet of one imitated replica, which can give the responses that no sound KMS gives.
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { expect, onTestFinished } from 'vitest';
import { tokenForMachine } from '../../../src/cli/fleet/machines/admin-tokens.ts';
import { PersonMustAct } from '../../../src/cli/fleet/finding.ts';
import { type FleetFile, readFleetFile, type ReplicaEntry } from '../../../src/cli/shared/fleet-file/fleet-file.ts';
import { keepJson } from '../../../src/cli/shared/fleet-folder/disk.ts';
import { describeMachine } from '../../../src/cli/fleet/machines/machines.ts';
import type { Run } from '../../../src/cli/fleet/run.ts';
import { SIGNED_MESSAGE_PREFIX, signMessage } from '../../../src/lib/crypto/sign-message.ts';
import { uint32 } from '../../../src/lib/encoding/bytes.ts';
import { hex } from '../../../src/lib/encoding/hex.ts';
import { PRODUCTION_FLEET, writeFleet } from './production-file.ts';
import { startFakeServer } from '../http-fake.ts';
import { root, rootKey } from '../kms/audit-log.ts';
import { refusedWith } from '../refused-with.ts';
import { REPLICA_ID, ROOT_KEY, ROOT_PEM, startTestKms, TEMP_KEY } from '../test-kms.ts';

export const APP = 'ab'.repeat(20);
export const STRANGER = 'cd'.repeat(32);
export const SERVED = { ca_pubkey: hex(ROOT_KEY.spki), k256_pubkey: root, attestation: '' };
export const OTHER = { ca_pubkey: hex(TEMP_KEY.spki), k256_pubkey: `02${'ef'.repeat(32)}`, attestation: '' };
export const CURRENT = { ...SERVED, state: 'current', chain_hash: '01', leaked: false };
export const LEAKED = { ...OTHER, state: 'retired', chain_hash: '00', leaked: true };
export const STATUS = { version: '0.8.0', ready: true, checks: [], handover: 'window', handover_seconds_left: 0 };
export const NO_LOG = { logs: [], alarms: [], problems: [] };

export const ok = (body: object) => ({ status: 200, body: JSON.stringify(body) });
export const refuses = (step: Promise<unknown>, text: string, code = 'REFUSED') =>
  expect(step).rejects.toEqual(refusedWith(code, text));
export const asksPerson = (step: Promise<unknown>, text: string) =>
  expect(step).rejects.toSatisfy((error) => error instanceof PersonMustAct && error.message.includes(text));

/** A response to GetSealedEnvPubKey that the first root has signed. */
export function sealingKey(appEpoch: number) {
  const message = Buffer.concat([uint32(0), uint32(appEpoch), Buffer.from(STRANGER, 'hex'), Buffer.alloc(8)]);
  const signature = signMessage(rootKey, SIGNED_MESSAGE_PREFIX.sealedEnvKey, Buffer.from(APP, 'hex'), message);
  return { app_epoch: appEpoch, public_key: STRANGER, timestamp: 0, signature: hex(signature) };
}

/** A sound fleet of `kms-a`, which has these roots. Its runs have no policy file, unless a test gives them one. */
export async function soundFleet(epochs = [CURRENT]) {
  const answers = { GetMeta: ok({ ...SERVED, ca_cert: ROOT_PEM }), GetSealedEnvPubKey: ok(sealingKey(0)) };
  const [kms, port] = [await startTestKms({ evidence: null, answers }), await startFakeServer()];
  onTestFinished(() => (port.close(), kms.stop()));
  const admin: Record<string, object> = {
    ListRootEpochs: { epochs },
    GetStatus: STATUS,
    CheckAppEpoch: { problems: [] },
    SetHandoverWindow: {},
    Acknowledge: {},
    ReadAuditLog: NO_LOG,
  };
  port.respond = ({ url = '' }, response) => {
    const answer = admin[String(/Admin\.(\w+)/.exec(url)?.[1])];
    response
      .writeHead(answer ? 200 : 400, { 'dstack-replica': REPLICA_ID })
      .end(JSON.stringify(answer ?? { error: 'not now' }));
  };
  const places = `"${kms.url}"\nattestation.urls = { pccs = "${port.url}", amd_kds = "${port.url}" }`;
  const file = readFleetFile(writeFleet(PRODUCTION_FLEET.replace('"https://policy.example.com"', places)));
  const entry = { ...(file.replicas[0] as ReplicaEntry), url: kms.url, admin: port.url };
  const fleet: FleetFile = { ...file, policy: null, replicas: [entry] };
  const at = (name: string): string => join(fleet.directory, name);
  const write = (name: string, text: string): string => (writeFileSync(at(name), text), at(name));
  const facts = {
    tokenHash: (await tokenForMachine({ fleet, without: [] }, entry, 0)).hash,
    expectedRoot: null,
    peers: [],
  };
  const machine = await describeMachine(fleet, entry, facts);
  // The imitation has no evidence, and so no measurement.
  const record = (fields = {}) =>
    keepJson(at('machines/kms-a/machine.json'), { ...machine, measurement: null, ...fields });
  await record();
  for (const [epoch, keys] of epochs.entries()) await keepJson(at(`roots/${epoch}.json`), keys);
  const run = (changes: Partial<FleetFile> = {}): Run => ({ fleet: { ...fleet, ...changes }, without: [], say() {} });
  const withPolicy = (policy: object, changes = {}): Run =>
    run({ policy: write('policy.json', JSON.stringify(policy)), ...changes });
  const openLeak = (machines = ['old']) => keepJson(at('leak.json'), { rootEpoch: 1, machines, versions: [] });
  return { fleet, entry, kms, port, answers, admin, at, write, record, run, withPolicy, openLeak };
}
