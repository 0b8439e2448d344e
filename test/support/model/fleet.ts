// Up to three real replicas of one root, and all that they have ever answered. `probe` and `backUp` hold the invariants.
import { randomBytes } from 'node:crypto';
import { generateX25519Identity, identityToRecipient } from 'age-encryption';
import { expect } from 'vitest';
import { ownShare } from '../../../src/cli/kms/backup/inputs.ts';
import { hex } from '../../../src/lib/encoding/hex.ts';
import { readBackup } from '../../../src/kms/backup/backup-file.ts';
import { openBackup } from '../../../src/kms/backup/seal.ts';
import { encryptShare } from '../../../src/kms/backup/share-transport.ts';
import { generateRootKeys, storedKeySet } from '../../../src/kms/roots/generate-keys.ts';
import { NOW } from '../development-kms.ts';
import { keyDirectory } from '../key-directory.ts';
import { post } from '../kms/onboard-client.ts';
import { sparePort } from '../../../src/cli/dev/free-port.ts';
import { connected, type Connection, demand, USUAL_HOST } from './connection.ts';
import { Machine } from './machine.ts';
import { type Entry, type Floor, Member, oldestRoot, type Policy, verifyWithoutThreads, versionOf } from './member.ts';

const IDENTITIES = [await generateX25519Identity(), await generateX25519Identity()];
export const HOLDERS = await Promise.all(
  IDENTITIES.map(async (identity, at) => ({ name: `holder-${at}`, recipient: await identityToRecipient(identity) })),
);
const FIRST = generateRootKeys(randomBytes, NOW);
const FIRST_KEYS = await storedKeySet(FIRST, {
  domain: 'localhost',
  evidence: null,
  info: null,
  earlier: [],
  now: NOW,
});
const SLOTS = 3;

/** The application whose named key `probe` asks for. */
export const PROBE = 'probe';
const { context } = (await new Machine(PROBE, versionOf(PROBE), null).credential()).tls();

interface SavedBackup {
  readonly text: string;
  readonly shares: readonly Uint8Array[];
  /** Both of the replica that made it. */
  readonly policy: Policy;
  readonly floor: Floor;
}

export class Fleet {
  /** Every version that the owner has published, the present one last. */
  readonly policies: Policy[] = [];
  /** Whether the owner has ever published an earlier version again. */
  hasGoneBack = false;
  /** True once a second replica or a rollback has taken part. A leak mark may then miss a revoked version. */
  mayForget = false;
  readonly replicas: Member[] = [];
  readonly backups: SavedBackup[] = [];
  /** By `<registered root>/<app epoch>`, over all replicas. */
  readonly #keys = new Map<string, string>();
  /** The main port and the admin port of each slot. */
  readonly #ports: (readonly [number, number])[] = [];
  readonly #probed = new Map<Member, number>();
  /** Seconds that the clock of every replica is ahead. */
  #clockError = 0;
  readonly #count: (event: string) => void;

  /** @param count told what has succeeded, so that a test can see that its sequences reach something */
  constructor(count: (event: string) => void) {
    this.#count = count;
  }

  get policy(): Policy {
    return this.policies.at(-1) as Policy;
  }

  earlierPolicy(versions: number): Policy {
    return this.policies.at(-1 - versions) ?? (this.policies[0] as Policy);
  }

  /** What every guide takes for granted: all replicas give keys, under one policy and the right time. */
  get isInOrder(): boolean {
    return this.#clockError === 0 && this.replicas.every(({ answers, rules }) => answers && rules === this.policy);
  }

  /** The replica that guests reach: the newest one that gives keys. @throws Stopped */
  get front(): Member {
    const serving = this.replicas.filter(({ isServing }) => isServing);
    const replica = serving.findLast(({ answers }) => answers) ?? serving[0];
    demand(replica, 'no replica serves');
    return replica;
  }

  setClock(error: number): void {
    if (error !== this.#clockError) for (const replica of this.replicas) replica.changes++;
    this.#clockError = error;
  }

  /** @param withoutProof those whose entries waive proofs */
  async start(apps: readonly string[], withoutProof: readonly string[] = []): Promise<void> {
    verifyWithoutThreads();
    const entries = [PROBE, 'kms', ...apps].map((app): [string, Entry] => [
      app,
      { composeHashes: [versionOf(app)], currentAppEpoch: 0, insecureKeysWithoutProof: withoutProof.includes(app) },
    ]);
    const roots = [{ caPubkey: hex(FIRST.rootCaKey.spki), k256Pubkey: hex(FIRST.k256.publicKey) }];
    this.policies.push({ roots, rootEpoch: 0, apps: Object.fromEntries(entries) });
    while (this.#ports.length < SLOTS) this.#ports.push([await sparePort(), await sparePort()]);
    const first = await this.#emptySlot(this.policy);
    const store = keyDirectory(first.workspace.keys);
    await store.create(FIRST_KEYS);
    await store.close();
    await first.start();
    await this.probe();
  }

  async stop(): Promise<void> {
    await Promise.all(this.replicas.map((replica) => replica.remove()));
  }

  /** Any number names a replica. */
  at(index: number): Member {
    return this.replicas[index % this.replicas.length] as Member;
  }

  /** @param only the one replica that gets the new file; null for all */
  publish(policy: Policy, only: number | null): void {
    this.policies.push(policy);
    for (const replica of only === null ? this.replicas : [this.at(only)]) replica.publish(policy);
  }

  /** Asks every changed replica for the current key and for earlier ones, and holds each answer against all before it. */
  async probe(): Promise<void> {
    for (const replica of this.replicas) {
      if (this.#probed.get(replica) === replica.changes) continue;
      this.#probed.set(replica, replica.changes);
      replica.answers = false;
      if (replica.isServing)
        await connected({ port: replica.port, host: USUAL_HOST }, context, (kms) => this.#askForKeys(replica, kms));
      for (const [method, released] of Object.entries(replica.released)) {
        const recorded = released === 0 ? 0 : replica.recorded(method, method === 'GetKey' ? PROBE : undefined);
        expect(recorded, `no key without a record: ${method}`).toBeGreaterThanOrEqual(released);
      }
    }
  }

  async #askForKeys(replica: Member, client: Connection): Promise<void> {
    const { keys, floor, rules } = replica;
    const { roots } = rules;
    const { rootEpoch = rules.rootEpoch, currentAppEpoch: appEpoch } = rules.apps[PROBE] as Entry;
    const earlier = [0, 1, 2]
      .filter((epoch) => epoch < rootEpoch)
      .map((epoch) => ({ root_epoch: epoch, app_epoch: 0 }));
    for (const wanted of [undefined, ...earlier]) {
      const answer = await client.call('GetKey', { name: 'key', ...wanted });
      if (answer.status !== 200) continue;
      replica.released.GetKey++;
      const {
        key,
        root_epoch: root = 0,
        app_epoch: app = 0,
      } = answer.json as { key: string; root_epoch?: number; app_epoch?: number };
      expect([root, app], 'the epochs that were asked for').toEqual(
        wanted === undefined ? [rootEpoch, appEpoch] : [wanted.root_epoch, 0],
      );
      for (const [known, name] of [
        [keys, `${root}/${app}`],
        [this.#keys, `${roots[root]?.k256Pubkey}/${app}`],
      ] as const) {
        expect(key, `one key for epochs ${name}`).toBe(known.get(name) ?? key);
        known.set(name, key);
      }
      if (wanted !== undefined) continue;
      expect(
        rules.rootEpoch >= floor.root && root >= floor.oldest && app >= floor.app,
        'going back takes a command',
      ).toBe(true);
      Object.assign(floor, { root: rules.rootEpoch, oldest: Math.max(floor.oldest, oldestRoot(rules)), app });
      replica.answers = true;
      this.#count(root > 0 ? 'key of a later root' : 'key');
    }
  }

  /** A backup that is reported as good has every registered root, and its holders can open it. */
  async backUp(replica: Member): Promise<void> {
    const answer = await replica.admin('CreateBackup');
    if (answer.status !== 200) return;
    replica.released.CreateBackup++;
    const { backup: text, problems = [] } = answer.json() as { backup: string; problems?: string[] };
    const backup = readBackup(text);
    const { roots } = replica.rules;
    expect(backup.roots.slice(0, roots.length), 'a backup has the registered roots').toEqual(roots);
    // A root that was current before a rollback keeps its number, so a backup with it stays good.
    const wereCurrent = this.policies.map(({ roots: listed, rootEpoch }) => listed[rootEpoch]);
    if (problems.length === 0)
      for (const later of backup.roots.slice(roots.length))
        expect(wereCurrent, 'another root can take the place of one in a backup').toContainEqual(later);
    const shares = await Promise.all(
      IDENTITIES.map(async (secret) => {
        const io = { readFile: async () => Buffer.from(secret), now: () => NOW, out() {}, err() {} };
        return (await ownShare(backup, 'identity', io)).share;
      }),
    );
    await openBackup(backup, shares);
    this.backups.push({ text, shares, policy: replica.rules, floor: { ...replica.floor } });
    this.#count('backup');
  }

  /** Restores on a new machine. That must work under the policy for which the backup was made. */
  async restore({ text, shares, policy: madeUnder, floor }: SavedBackup, policy: Policy): Promise<void> {
    const serves = await this.#setUp(policy, floor, async ({ port }) => {
      const { recipient } = (await post(port, 'GetRestoreKey', { challenge: '00'.repeat(32) })).body;
      if (typeof recipient !== 'string') return false;
      let restored = false;
      for (const share of shares) {
        const sent = { backup: text, encrypted_share: await encryptShare(recipient, { share, domain: 'localhost' }) };
        restored = (await post(port, 'SubmitShare', sent)).body['restored'] === true;
      }
      return restored;
    });
    if (policy === madeUnder && this.#clockError === 0) expect(serves, 'a good backup restores').toBe(true);
    if (serves) this.#count('restore');
  }

  async join(source: Member, policy: Policy): Promise<void> {
    const onboard = async ({ port }: Member): Promise<boolean> =>
      (await post(port, 'Onboard', { source_url: source.url, domain: 'localhost' })).status === 200;
    if (await this.#setUp(policy, source.floor, onboard, source)) this.#count('join');
  }

  /** A new replica inherits the floor of its source. */
  async #setUp(
    policy: Policy,
    floor: Floor,
    getKeys: (replica: Member) => Promise<boolean>,
    keep?: Member,
  ): Promise<boolean> {
    const replica = await this.#emptySlot(policy, keep);
    replica.floor = { ...floor };
    await replica.start();
    if ((await getKeys(replica)) && (await replica.finish())) return true;
    await this.#lose(replica);
    return false;
  }

  /** With all slots taken, the oldest machine but `keep` is lost. */
  async #emptySlot(policy: Policy, keep?: Member): Promise<Member> {
    if (this.replicas.length === SLOTS) await this.#lose(this.at(this.at(0) === keep ? 1 : 0));
    const ports = this.#ports.find(([one]) => this.replicas.every(({ port }) => port !== one)) as [number, number];
    const peers = this.#ports.filter((other) => other !== ports).map(([port]) => `https://localhost:${port}`);
    const core = {
      expected_root: hex(FIRST.k256.publicKey),
      identity: { trust_domain: 'model.test', issuer: 'https://issuer.model.test' },
      backup: { threshold: 2, holders: HOLDERS },
      audit: { peers, segment_mib: 1, retention_days: 400 },
    };
    const replica = new Member(ports, core, () => NOW + this.#clockError);
    replica.publish(policy);
    this.mayForget ||= this.replicas.length > 0;
    this.replicas.push(replica);
    return replica;
  }

  async #lose(replica: Member): Promise<void> {
    this.replicas.splice(this.replicas.indexOf(replica), 1);
    await replica.remove();
  }
}
