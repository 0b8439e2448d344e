// Pictures of a fleet that are written by hand, for the judge, which is pure.
import { create } from '@bufbuild/protobuf';
import { GetStatusResponseSchema } from '../../../gen/dstack/kms/v1/admin_pb.ts';
import { readFleetFile, type ReplicaEntry } from '../../../src/cli/shared/fleet-file/fleet-file.ts';
import { judge } from '../../../src/cli/fleet/judge/judge.ts';
import type { Picture } from '../../../src/cli/fleet/state/picture.ts';
import type { AdminPort, Replica, Serving } from '../../../src/cli/fleet/state/replicas.ts';
import { NOTHING_RETURNED } from '../../../src/cli/fleet/machines/returned-values.ts';
import { PolicyDocument } from '../../../src/cli/policy/document.ts';
import { PRODUCTION_FLEET, writeFleet } from './production-file.ts';

export const rootOf = (epoch: number) => ({ ca_pubkey: '', k256_pubkey: `0${epoch}`, attestation: '' });
export const held = (...states: string[]) =>
  states.map((state, epoch) => ({ ...rootOf(epoch), state, chainHash: `0${epoch}`, leaked: false }));
export const logged = (log: string) => ({ logs: [{ log }], alarms: [], problems: [] }) as unknown as AdminPort['logs'];
export const statusWith = (...checks: object[]) =>
  create(GetStatusResponseSchema, { version: '1', sharedSettings: [{ name: 'any' }], checks });

export function replica(name: string, own: Partial<Serving> = {}, port: Partial<AdminPort> = {}): Serving {
  const applications = { problems: [], doubts: [], notes: [] };
  return {
    name,
    url: `https://${name}`,
    admin: `https://${name}:1`,
    folder: name,
    isAdopted: true,
    inputs: {},
    measurement: null,
    osImage: null,
    tokenHash: null,
    expectedRoot: null,
    evidence: null,
    host: name,
    state: 'serving',
    rootEpoch: 0,
    isReady: true,
    id: name,
    shownLog: null,
    policyDigest: 'now',
    revision: null,
    clockAhead: 0,
    port: {
      call: () => Promise.reject(new Error('the judge asks nobody')),
      applications,
      findings: [],
      status: statusWith(),
      roots: held('current'),
      logs: logged(name),
      ...port,
    },
    ...own,
  };
}

export const lost = (name: string, expectedRoot: string | null): Replica => ({
  ...replica(name, { isAdopted: false, expectedRoot }),
  state: 'onboarding',
  code: 'WAITING_FOR_KEYS',
  why: '',
});
export const FILE = {
  path: 'p',
  isDatabase: false,
  revision: { number: 0, hash: '' },
  numberBefore: 0,
  follows: () => true,
  isMadeFrom: () => false,
  ...new PolicyDocument('{}').review(),
  digest: 'now',
};
export const ROTATED = { roots: [rootOf(0), rootOf(1)], newestServed: 1, store: null };

export function pictureOf(replicas: Replica[], more: Partial<Picture> = {}): Picture {
  const { without = [], leaving = [] } = more;
  const file = readFleetFile(writeFleet(PRODUCTION_FLEET));
  const names = [...replicas.map(({ name }) => name), ...without];
  const fleet = { ...file, replicas: names.map((name) => ({ ...(file.replicas[0] as ReplicaEntry), name })) };
  const machines = [...replicas, ...leaving, ...without.map((name) => replica(name))];
  return {
    fleet: { ...fleet, config: { ...fleet.config, backup: null } },
    replicas,
    machines,
    without,
    leaving,
    retired: [],
    returned: NOTHING_RETURNED,
    outdated: new Map(),
    savedLogs: new Map(),
    leak: null,
    appLeaks: [],
    rolledBackApps: [],
    leakedVersions: [],
    damagedBackups: [],
    rootsInLastBackup: ['00'],
    machinesInLastBackup: null,
    acknowledged: [],
    unreadDatabase: null,
    isDatabaseEmpty: false,
    newerCopy: null,
    store: FILE,
    roots: [rootOf(0)],
    newestServed: 0,
    firstSafeEpoch: 0,
    ...more,
  };
}

export const findingsOf = (...given: Parameters<typeof pictureOf>) => judge(pictureOf(...given));

export const [A, B] = [replica('a'), replica('b')];
export const WITNESS = replica('a', { policyDigest: null, revision: { number: 6, hash: 'aa', isRefusing: true } });
export const numbered = (number: number) => ({ store: { ...FILE, revision: { number, hash: 'aa' } } });
export const SAVED = { status: { ...statusWith(), backedUpHash: Uint8Array.of(0) } };
export const PEER = { findings: [{ code: 'PEER', peer: 'https://b', text: 'it differs' }] };

export const textOf = (wanted: string, ...given: Parameters<typeof pictureOf>) =>
  findingsOf(...given).find(({ code }) => code === wanted)?.text;
