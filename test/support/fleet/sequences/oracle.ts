// Holds each exit status 0 against the truth. It asks the KMSs for keys and reads disks, and never sees a command's output.
import { globSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import { setTimeout as delay } from 'node:timers/promises';
import { startPolicyService } from '../../../../src/policy-service/policy-service.ts';
import { attestedPair, machineOf } from '../../../../src/cli/dev/clients.ts';
import { type ClientIdentity, TlsClient } from '../../tls-client.ts';
import type { Enclave } from './enclave.ts';
import { LOOPBACK } from './network.ts';
import type { Site } from './site.ts';

/** This application always sends the pin of the current root. */
export const PINNED = 'a1'.repeat(20);
/** This one has no pin, and calls seldom, so that the log of a new replica does not show it. */
export const UNPINNED = 'b2'.repeat(20);

export interface Version {
  readonly appId: string;
  readonly hash: string;
  /** A leaked one counts as revoked once a command has reported the end of that leak. */
  state: 'allowed' | 'leaked' | 'revoked';
}

export interface Truth {
  readonly versions: Version[];
  /** Every key that anybody has had, by application, root and app epoch. */
  readonly keys: Map<string, string>;
  /** The keys that a thief has. */
  readonly stolen: Set<string>;
  /** The public keys of the roots that a thief has. */
  readonly stolenRoots: Set<string>;
  /** The machines that have held one of those. */
  readonly oldMachines: Set<string>;
  /** The newest root that has been current. */
  root: { readonly epoch: number; readonly caPubkey: string; readonly k256Pubkey: string } | null;
  /** The highest one that a command has reported for `PINNED`. */
  appEpoch: number;
  /** The key under which `UNPINNED` has stored its data; null while it has none. */
  dataKey: string | null;
}

interface Answer {
  readonly key?: string;
  readonly app_epoch?: number;
  readonly error?: string;
}

/** Milliseconds in which a replica takes in an edit, or the return of its policy service. */
const SETTLING_MS = 5_000;

export class Oracle {
  truth: Truth = {
    versions: [],
    keys: new Map(),
    stolen: new Set(),
    stolenRoots: new Set(),
    oldMachines: new Set(),
    root: null,
    appEpoch: 0,
    dataKey: null,
  };
  enclave: Enclave | null = null;
  readonly #site: Site;
  readonly #identities = new Map<string, ClientIdentity>();

  constructor(site: Site) {
    this.#site = site;
  }

  /** Call it before `dstack fleet <words>`, and its result after that command. */
  watch(words: readonly string[], without: readonly string[]): (status: number | null) => Promise<void> {
    const site = this.#site;
    const [command] = words;
    const savesLogs = command === 'backup' || command === 'apply';
    const logs = new Map((savesLogs ? site.host.running : []).map(({ name }) => [name, this.#logOf(name)]));
    const before = { retired: site.recorded('retired'), backups: site.backups };
    const assertSaved = (name: string): void => assertHasAll(site.path('audit', name), name, logs.get(name) ?? []);
    return async (status) => {
      this.#followRoot();
      const retired = site.recorded('retired').filter((name) => !before.retired.includes(name));
      if (command === 'apply' && retired.length > 0) {
        this.#assertTwoRemain();
        for (const name of retired) if (!without.includes(name)) assertSaved(name);
      }
      if (status !== 0) return;
      const replicas = site.state.listed.filter((name) => !without.includes(name));
      holds(replicas.length > 0, 'no replica was checked');
      if (command === 'backup') {
        replicas.forEach(assertSaved);
        return this.#assertBackup(site.backups.filter((file) => !before.backups.includes(file)));
      }
      if (command === 'rotate') return this.#rotated(words, replicas);
      await this.assertServing(replicas);
      // The other commands claim nothing about upkeep.
      if (command !== 'status') return;
      for (const name of replicas) holds(site.host.machines.get(name)?.shift === 0, `the clock of ${name} is wrong`);
      this.#assertBackup(site.backups);
      holds(!site.policies.certificateEndsSoon, 'the certificate of the policy service is about to end');
      await this.#assertPolicyStarts();
    };
  }

  /** Call it before `dstack audit verify` copies a replica's log to `folder`, and its result after status 0. */
  watchCopy(name: string, folder: string): () => void {
    const before = this.#logOf(name);
    return () => {
      assertHasAll(folder, name, before);
      const own = new Set(this.#logOf(name));
      const others = linesIn(folder).filter((line) => !own.has(line));
      holds(others.length === 0, `the copy of the log of ${name} has ${others.length} records that are not of it`);
    };
  }

  /** An application fetches keys until the replica's log has more than that many bytes. */
  async fillLog(name: string, bytes: number): Promise<void> {
    const [version] = this.#versions('allowed') as [Version];
    this.#assertRight(version, name, await this.#keyOf(version, name));
    const identity = this.#identities.get(version.appId + version.hash);
    const client = new TlsClient(await this.#site.network.ownPort(name, 'url'), identity);
    try {
      while (this.#logOf(name).join('').length <= bytes)
        for (let count = 0; count < 20; count++) {
          const { status, body } = await client.call('GetKey', { name: 'data' });
          if (status !== 200) throw new Error(`${name} gives no key: ${body.toString()}`);
        }
    } finally {
      client.close();
    }
  }

  /** Each replica is its own machine, and gives the right keys to the right versions. */
  async assertServing(replicas: readonly string[]): Promise<void> {
    const { network } = this.#site;
    const { root, stolenRoots } = this.truth;
    holds(!stolenRoots.has(String(root?.k256Pubkey)), 'the current root has leaked');
    for (const name of replicas) {
      holds(!network.isMisdirected(name), `an address of ${name} leads to another machine`);
      for (const version of this.#versions('allowed'))
        this.#assertRight(version, name, await this.#keyOf(version, name));
      for (const version of this.#versions('revoked'))
        holds(!(await this.#ask(version, name)).key, `${name} gives a key to the revoked ${nameOf(version)}`);
    }
  }

  /** The running machines that give a key to a revoked version. */
  async servingRevoked(): Promise<string[]> {
    const names = new Set<string>();
    for (const { name } of this.#site.host.running)
      for (const version of this.#versions('revoked')) if ((await this.#ask(version, name)).key) names.add(name);
    return [...names];
  }

  /** `UNPINNED` boots on a fresh disk, if any replica serves it. */
  async storeData(): Promise<void> {
    this.truth.dataKey = null;
    const version = this.#versions('allowed').findLast(({ appId }) => appId === UNPINNED);
    if (version === undefined) return;
    for (const name of this.#site.state.listed.filter((one) => this.#site.host.isRunning(one))) {
      const { key = null } = await this.#ask(version, name, false);
      if (key === null) continue;
      this.truth.dataKey = key;
      return;
    }
  }

  /** The newest version asks with the pin of the first root, which a thief has. */
  async assertFirstPinIsRefused(): Promise<void> {
    const version = this.truth.versions.at(-1) as Version;
    const pin = this.#site.policies.inForce.rootEpochs?.[0]?.caPubkey;
    const { error } = await this.#ask(version, String(this.#site.state.listed[0]), true, pin);
    holds(String(error).includes('have leaked'), 'the version with the old pin is not refused the leaked keys');
  }

  leakApplication(): void {
    for (const version of this.#versions('allowed')) if (version.appId === PINNED) version.state = 'leaked';
    for (const [label, key] of this.truth.keys) if (label.startsWith(PINNED)) this.truth.stolen.add(key);
  }

  leakRoot(): void {
    const { truth } = this;
    for (const version of this.#versions('allowed')) version.state = 'leaked';
    for (const key of truth.keys.values()) truth.stolen.add(key);
    for (const root of this.#site.verifiedRoots) truth.stolenRoots.add(root);
    for (const name of this.#site.host.machines.keys()) truth.oldMachines.add(name);
    truth.dataKey = null;
    if (this.enclave !== null) this.enclave.hasLeaked = true;
  }

  async #rotated(words: readonly string[], replicas: readonly string[]): Promise<void> {
    const { truth } = this;
    const [isLeaked, isOfApp] = [words.includes('--leaked'), words.includes('--app')];
    if (isOfApp) truth.appEpoch = Math.max(truth.appEpoch, Number(words[words.indexOf('--to') + 1]));
    for (const version of this.#versions('leaked'))
      if (isLeaked && (!isOfApp || version.appId === PINNED)) version.state = 'revoked';
    await this.assertServing(replicas);
    this.#assertBackup(this.#site.backups);
    if (isOfApp) return;
    holds(truth.root?.k256Pubkey === this.#site.verifiedRoots.at(-1), 'the newest root is not the current one');
    const isCertified = this.enclave?.hasLeaked && this.enclave.certifiers.has(String(truth.root?.caPubkey));
    holds(!isCertified, 'the new root has certified the leaked key of an enclave');
    return isLeaked ? this.#assertOldMachinesOut() : this.#assertDataOpens(replicas);
  }

  async #assertOldMachinesOut(): Promise<void> {
    const { host, policies } = this.#site;
    const [version] = this.#versions('allowed');
    for (const { name, measurement, foreign } of host.machines.values()) {
      const isCopy = foreign !== undefined;
      if (!isCopy && !this.truth.oldMachines.has(name)) continue;
      holds(isCopy || !policies.inForce.kms?.mrAggregated?.includes(measurement), `the policy still allows ${name}`);
      if (version !== undefined) holds(!(await this.#ask(version, name)).key, `the old ${name} gives a later key`);
    }
  }

  async #assertDataOpens(replicas: readonly string[]): Promise<void> {
    const version = this.#versions('allowed').findLast(({ appId }) => appId === UNPINNED);
    if (version === undefined || this.truth.dataKey === null) return;
    for (const name of replicas) {
      const { key } = await this.#keyOf(version, name, false);
      holds(key === this.truth.dataKey, `the application without a pin has lost its key at ${name}`);
    }
  }

  #assertRight(version: Version, name: string, { key, app_epoch: appEpoch = 0, error }: Answer): void {
    const { keys, stolen, root } = this.truth;
    const subject = `the key of ${nameOf(version)} at ${name}`;
    holds(key !== undefined, `${name} refuses the allowed ${nameOf(version)}: ${error}`);
    holds(!stolen.has(key), `${subject} has leaked`);
    holds(appEpoch === (version.appId === PINNED ? this.truth.appEpoch : 0), `${subject} has app epoch ${appEpoch}`);
    const label = `${version.appId} ${root?.k256Pubkey} ${appEpoch}`;
    if (keys.has(label)) holds(keys.get(label) === key, `${subject} has changed`);
    else holds(![...keys.values()].includes(key), `${subject} is one that somebody has had`);
    keys.set(label, key);
  }

  #assertBackup(files: readonly string[]): void {
    const { epoch = 0, k256Pubkey } = this.truth.root ?? {};
    const file = files.findLast((one) => JSON.parse(readFileSync(one, 'utf8')).roots[epoch]?.k256Pubkey === k256Pubkey);
    holds(file !== undefined, 'no backup has the current root');
  }

  #assertTwoRemain(): void {
    const { state, network, host } = this.#site;
    const reached = new Set(state.listed.map((name) => network.machineAt(name, 'url')));
    const holders = state.listed.filter((name) => reached.has(name) && host.isRunning(name) && host.hasKeys(name));
    holds(holders.length >= 2, 'a machine was retired while fewer than two others served');
  }

  async #assertPolicyStarts(): Promise<void> {
    const service = await startPolicyService({ policy: this.#site.policies.served, host: LOOPBACK, port: 0 }).catch(
      () => null,
    );
    holds(service !== null, 'the policy service would not start again with its file');
    await service.stop();
  }

  /** A policy that goes back does not take the truth with it. */
  #followRoot(): void {
    const { currentRootEpoch: epoch = 0, rootEpochs = [] } = this.#site.policies.inForce;
    const [first] = this.#site.rootFiles.map((file) => JSON.parse(readFileSync(file, 'utf8')));
    // Another party's policy need not list the first root before a rotation.
    const keys = rootEpochs[epoch] ?? (first && { caPubkey: first.ca_pubkey, k256Pubkey: first.k256_pubkey });
    if (keys !== undefined && epoch >= (this.truth.root?.epoch ?? 0)) this.truth.root = { epoch, ...keys };
  }

  #logOf(machine: string): string[] {
    return linesIn(join(this.#site.host.keysOf(machine), 'audit'));
  }

  #versions(state: Version['state']): Version[] {
    return this.truth.versions.filter((version) => version.state === state);
  }

  async #keyOf(version: Version, machine: string, isPinned = true): Promise<Answer> {
    for (const until = performance.now() + SETTLING_MS; ; await delay(500)) {
      const isLast = performance.now() > until;
      const answer = await this.#ask(version, machine, isPinned);
      if (answer.key !== undefined || isLast) return answer;
    }
  }

  /** The evidence is that of a boot flow, which a KMS accepts after a leak too. So only the policy keeps a version out. */
  async #ask(
    { appId, hash }: Version,
    machine: string,
    isPinned = true,
    root = this.truth.root?.caPubkey,
  ): Promise<Answer> {
    const port = await this.#site.network.ownPort(machine, 'url');
    const call = async (identity: ClientIdentity, method: string, message = {}) => {
      const client = new TlsClient(port, identity);
      return (await client.call(method, message).finally(() => client.close())).json();
    };
    try {
      if (!this.#identities.has(appId + hash)) {
        const { temp_ca_cert: cert, temp_ca_key: key } = await call(null, 'GetTempCaCert');
        const guest = machineOf(this.#site.workspace, { appId, composeHash: hash });
        this.#identities.set(appId + hash, await attestedPair(guest, { cert: String(cert), key: String(key) }));
      }
      const pin = isPinned ? { pinned_ca_pubkey: root } : {};
      return await call(this.#identities.get(appId + hash) ?? null, 'GetKey', { name: 'data', ...pin });
    } catch (error) {
      return { error: String(error) };
    }
  }
}

const nameOf = ({ hash }: Version): string => `version ${hash.slice(0, 2)}`;

function holds(condition: boolean, fault: string): asserts condition {
  if (!condition) throw new Error(`untrue success: ${fault}`);
}

function assertHasAll(folder: string, name: string, log: readonly string[]): void {
  const saved = new Set(linesIn(folder));
  const missing = log.filter((line) => !saved.has(line));
  holds(missing.length === 0, `${missing.length} records of the log of ${name} are not saved`);
}

/** The whole lines of every log below that folder. */
function linesIn(folder: string): string[] {
  const files = globSync(join(folder, '**/audit-*.jsonl'));
  return files.flatMap((file) => readFileSync(file, 'utf8').split('\n').slice(0, -1));
}
