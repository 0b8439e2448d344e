// Three real replicas, each with its own copy of the policy and a line that can be cut. The policy marks leaks, but goes
// on allowing every version, so only the replicas stand between a thief and the new keys (docs/design/testing.md).
import { once } from 'node:events';
import { type AddressInfo, connect, createServer, type Socket } from 'node:net';
import { expect } from 'vitest';
import { startPolicyService } from '../../../src/policy-service/policy-service.ts';
import { rollBackEpoch } from '../../../src/cli/kms/epochs.ts';
import { leakedEpochIn, NO_LEAK } from '../../../src/kms/epochs/app-leak.ts';
import { hex } from '../../../src/lib/encoding/hex.ts';
import { attestedClient, machineOf, testApp } from '../development-kms.ts';
import { Replica, stops } from '../kms/replica.ts';
import { verifyWithoutThreads } from './member.ts';

const APP = testApp('lagging');
export const ID = hex(APP.appId);
/** The last one runs only after `recover`. */
const VERSIONS = [0, 1, 2, 3].map((serial) => ({ ...testApp(`lagging ${serial}`), appId: APP.appId }));
const SOON = { timeout: 40_000, interval: 200 };

type Kind = 'file' | 'service';

interface Entry {
  readonly epoch: number;
  readonly mark: number;
}

/** One address of `core.audit.peers`, and the machine behind it. */
class Site {
  replica!: Replica;
  entry: Entry = { epoch: 0, mark: NO_LEAK };
  isCut = false;
  /** Where a proxy sends its calls instead. */
  standIn: Site | null = null;
  /** The mark that it has shown as its own, and the last epoch that it has called leaked for any reason. */
  known = { own: NO_LEAK, any: NO_LEAK };
  /** As its disk has them. */
  releases: { version: number; epoch: number }[] = [];
  readonly sockets = new Set<Socket>();
  readonly line = createServer((near) => {
    if (!this.isReached) return void near.destroy();
    const far = connect(this.#behindLine.port, '127.0.0.1');
    this.sockets.add(near);
    for (const end of [near, far]) end.on('error', () => {}).on('close', () => [near.destroy(), far.destroy()]);
    near.pipe(far).pipe(near);
  });

  get url() {
    return `https://localhost:${(this.line.address() as AddressInfo).port}`;
  }

  get isReached() {
    return !this.isCut && this.#behindLine?.isServing;
  }

  get #behindLine(): Replica {
    return (this.standIn ?? this).replica;
  }

  publish(entry: Entry) {
    const app = {
      allowAnyDevice: true,
      composeHashes: VERSIONS.map(({ composeHash }) => hex(composeHash)),
      currentAppEpoch: entry.epoch,
      ...(entry.mark !== NO_LEAK && { leak: { appEpoch: entry.mark, composeHashes: [] } }),
    };
    this.replica.policy = JSON.stringify({ ...JSON.parse(this.replica.policy), apps: { [ID]: app } });
    this.entry = entry;
  }

  async sealingKey() {
    const client = await attestedClient(this.replica.port, machineOf(APP));
    const key = (await client.call('GetSealedEnvPubKey', { app_id: ID }).finally(() => client.close())).json();
    expect(key).toHaveProperty('public_key');
    const [epoch, leaked] = [Number(key['app_epoch']), key['leaked'] === true];
    expect(leaked || epoch > this.known.any, 'a sealing key stays leaked').toBe(true);
    const own = leakedEpochIn(Buffer.from(String(key['leak_notice'] ?? ''), 'hex'));
    this.known = { own, any: Math.max(this.known.any, own, leaked ? epoch : NO_LEAK) };
    return { epoch, leaked, uncompared: key['uncompared'] === true };
  }

  /** Of `dstack kms epochs --app-id`. */
  async problems() {
    return (await this.replica.epochs('CheckAppEpoch', { app_id: ID })).problems;
  }

  /** null for a refusal. */
  async release(version: number) {
    const got = await this.replica.key(VERSIONS[version] as typeof APP).catch((error: Error) => {
      expect(error.message).toMatch(/lacks the leak record|went back|keys that leaked/);
      return null;
    });
    if (got === null) return null;
    expect(got.appEpoch, 'no key of an epoch that this replica has called leaked').toBeGreaterThan(this.known.any);
    this.releases.push({ version, epoch: got.appEpoch });
    return got.key;
  }
}

export type LagStep = readonly [name: keyof LaggingFleet['steps'], site: number, choice?: number];

export class LaggingFleet {
  readonly sites = [new Site(), new Site(), new Site()] as const;
  readonly #entries = [this.sites[0].entry];
  readonly #kind: Kind;
  readonly #count: (event: string) => void;

  constructor(kind: Kind, count: (event: string) => void = () => {}) {
    this.#kind = kind;
    this.#count = count;
  }

  readonly steps = {
    raise: (site: Site) => site.publish(this.#next(false)),
    mark: (site: Site) => site.publish(this.#next(true)),
    deliver: (site: Site, back: number) => site.publish(this.#entries.slice(-1 - back)[0] as Entry),
    kill: (site: Site) => site.replica.kill(),
    restart: (site: Site) => site.replica.kill().then(() => site.replica.start()),
    cut: (site: Site) => {
      site.isCut = true;
      for (const socket of site.sockets) socket.destroy();
    },
    mend: (site: Site) => void (site.isCut = false),
    loseDisk: async (site: Site, choice: number) => {
      const sources = this.#running.filter((one) => one !== site);
      const source = sources[choice % sources.length];
      if (source === undefined) return;
      await site.replica?.remove();
      await this.#install(site, await source.replica.join({ audit: { peers: [] } }));
      Object.assign(site, { known: source.known, releases: [] });
    },
    release: async (site: Site, version: number) => {
      if (site.replica.isServing) this.#count((await site.release(version)) === null ? 'refusal' : 'key');
    },
    /** Of a planned epoch. The operator calls no leak off. */
    confirm: async (site: Site) => {
      if (!site.replica.isServing || (await site.sealingKey().then(() => site.known.own > site.entry.mark))) return;
      await rollBackEpoch(site.replica.call, { appId: ID, appEpoch: site.entry.epoch }).then(
        () => this.#count('rollback'),
        (error: Error) => expect(error.message).toMatch(/no later app epoch|LEAK_KNOWN_TO_PEER|APP_EPOCH_NOT_NAMED/),
      );
    },
    /** Nobody tells the replicas to compare. */
    wait: async () => {
      const mark = Math.max(NO_LEAK, ...this.sites.filter(({ isReached }) => isReached).map(({ known }) => known.own));
      for (const site of this.#running)
        await expect.poll(() => site.sealingKey(), SOON).toSatisfy(({ epoch, leaked }) => leaked || epoch > mark);
    },
    check: async (site: Site) => {
      if (!site.replica.isServing) return;
      const isClean = (await site.problems()).length === 0;
      const isAlone = this.sites.some((one) => one !== site && !one.isReached);
      expect((await site.sealingKey()).uncompared, 'a sealing key tells of a silent peer').toBe(isAlone);
      const { own: mark } = site.known;
      if (mark === NO_LEAK) return;
      this.#count(isClean ? 'clean check' : 'failed check');
      if (!isClean) return;
      const stolen = this.sites.flatMap(({ releases }) => releases.filter(({ epoch }) => epoch <= mark));
      for (const version of new Set(stolen.map((one) => one.version))) {
        await site.release(version);
        const later = site.releases.filter((one) => one.version === version && one.epoch > mark);
        expect(later, 'after a clean check, no version has both keys').toEqual([]);
      }
    },
  };

  /** `stopAll` ends it. */
  async start() {
    verifyWithoutThreads();
    for (const site of this.sites) {
      await once(site.line.listen(0, '127.0.0.1'), 'listening');
      stops.push(async () => [this.steps.cut(site), site.line.close()]);
    }
    await this.#install(this.sites[0], await Replica.bootstrap([APP]));
    for (const site of this.sites.slice(1)) await this.steps.loseDisk(site, 0);
  }

  async play(...steps: readonly LagStep[]) {
    for (const [name, at, choice = 0] of steps) {
      await this.steps[name](this.sites[at] as Site, choice);
      for (const site of this.#running) await site.sealingKey();
    }
  }

  /** From any state, the steps after a leak end with one new key everywhere, and only alarms remain. */
  async recover() {
    const entry = this.#next(true);
    for (const site of this.sites) {
      site.isCut = false;
      site.publish(entry);
      if (!site.replica.isServing) await site.replica.start();
    }
    for (const site of this.sites) {
      const open = async () => (await site.problems()).filter((text) => !text.includes('has lost audit records'));
      await expect.poll(open, SOON).toEqual([]);
      await this.steps.check(site);
    }
    const keys = await Promise.all(this.sites.map((site) => site.release(VERSIONS.length - 1)));
    expect([...new Set(keys)]).toEqual([expect.any(String)]);
  }

  get #running() {
    return this.sites.filter(({ replica }) => replica?.isServing);
  }

  #next(isLeaked: boolean) {
    const { epoch, mark } = this.#entries.at(-1) as Entry;
    this.#entries.push({ epoch: epoch + 1, mark: isLeaked ? epoch : mark });
    return this.#entries.at(-1) as Entry;
  }

  async #install(site: Site, replica: Replica) {
    await replica.stop();
    site.replica = replica;
    site.publish(site.entry);
    replica.core = { audit: { peers: this.sites.filter((one) => one !== site).map(({ url }) => url) } };
    if (this.#kind !== 'file') {
      const service = await startPolicyService({ policy: replica.workspace.policyFile, host: '127.0.0.1', port: 0 });
      stops.push(() => service.stop());
      const { url } = service;
      replica.core['auth_api'] = { type: 'webhook', webhook: { url } };
    }
    await replica.start();
  }
}
