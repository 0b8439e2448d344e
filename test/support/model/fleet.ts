// Up to three real replicas of one root, and all that they have ever answered. `probe` and `backUp` hold the invariants.
import { randomBytes } from 'node:crypto';
import { generateX25519Identity, identityToRecipient } from 'age-encryption';
import { expect } from 'vitest';
import { ownShare } from '../../../src/cli/kms/backup/inputs.js';
import { hex } from '../../../src/lib/encoding/hex.js';
import { readBackup } from '../../../src/kms/backup/backup-file.js';
import { openBackup } from '../../../src/kms/backup/seal.js';
import { encryptShare } from '../../../src/kms/backup/share-transport.js';
import { generateRootKeys, storedKeySet } from '../../../src/kms/roots/generate-keys.js';
import { attestedIdentity, machineOf, NOW } from '../development-kms.js';
import { keyDirectory } from '../key-directory.js';
import { post } from '../kms/onboard-client.js';
import { sparePort } from '../spare-port.js';
import { type ClientIdentity, TlsClient } from '../tls-client.js';
import { APP, type Policy, Replica } from './replica.js';

const IDENTITIES = [await generateX25519Identity(), await generateX25519Identity()];
const HOLDERS = await Promise.all(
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
let identity: ClientIdentity = null;

interface SavedBackup {
  readonly text: string;
  readonly shares: readonly Uint8Array[];
  /** The policy of the replica that made it. */
  readonly policy: Policy;
}

/** What one replica has answered since it got its keys. */
export interface History {
  /** By `<root epoch>/<app epoch>`. */
  readonly keys: Map<string, string>;
  /** The lowest epochs that it may serve as the current ones. */
  readonly floor: { root: number; app: number };
  readonly records: Record<'"release":"GetKey"' | '"release":"CreateBackup"', number>;
}

export class Fleet {
  /** Seconds that the clock of every machine is ahead. */
  clockError = 0;
  /** Every version that the owner has published, the present one last. */
  readonly policies: Policy[] = [
    {
      roots: [{ caPubkey: hex(FIRST.rootCaKey.spki), k256Pubkey: hex(FIRST.k256.publicKey) }],
      rootEpoch: 0,
      appEpoch: 0,
    },
  ];
  readonly replicas = new Map<Replica, History>();
  readonly backups: SavedBackup[] = [];
  /** By `<registered root>/<app epoch>`, over all replicas. */
  readonly #keys = new Map<string, string>();
  readonly #ports: number[] = [];
  readonly #count: (event: string) => void;

  /** @param count told what has succeeded, so that a test can see that its sequences reach something */
  constructor(count: (event: string) => void) {
    this.#count = count;
  }

  get policy(): Policy {
    return this.policies.at(-1) as Policy;
  }

  async start(): Promise<void> {
    while (new Set(this.#ports).size < SLOTS)
      this.#ports.splice(0, SLOTS, await sparePort(), await sparePort(), await sparePort());
    const first = await this.#emptySlot(this.policy);
    const store = keyDirectory(first.workspace.keys);
    await store.create(FIRST_KEYS);
    await store.close();
    await first.start();
    identity ??= await attestedIdentity(first.port, machineOf(APP));
  }

  async stop(): Promise<void> {
    await Promise.all([...this.replicas.keys()].map((replica) => replica.remove()));
  }

  /** Any number names a replica. */
  at(index: number): Replica {
    return [...this.replicas.keys()][index % this.replicas.size] as Replica;
  }

  /** @param only the one replica that gets the new file; null for all */
  publish(policy: Policy, only: Replica | null): void {
    this.policies.push(policy);
    for (const replica of only === null ? this.replicas.keys() : [only]) replica.publish(policy);
  }

  /** Asks every replica for the current key and for earlier ones, and holds each answer against all before it. */
  async probe(): Promise<void> {
    for (const [replica, history] of this.replicas) {
      if (replica.isServing) await this.#askForKeys(replica, history);
      for (const [text, released] of Object.entries(history.records))
        if (released > 0)
          expect(replica.recorded(text), `no key without a record: ${text}`).toBeGreaterThanOrEqual(released);
    }
  }

  async #askForKeys(replica: Replica, { keys, floor, records }: History): Promise<void> {
    const { roots, rootEpoch, appEpoch } = replica.policy;
    const client = new TlsClient(replica.port, identity);
    const earlier = [0, 1, 2]
      .filter((epoch) => epoch < rootEpoch)
      .map((epoch) => ({ root_epoch: epoch, app_epoch: 0 }));
    for (const wanted of [undefined, ...earlier]) {
      const answer = await client.call('GetKey', { name: 'key', ...wanted });
      if (answer.status !== 200) continue;
      records['"release":"GetKey"']++;
      const {
        key,
        root_epoch: root = 0,
        app_epoch: app = 0,
      } = answer.json() as { key: string; root_epoch?: number; app_epoch?: number };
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
      expect(root >= floor.root && app >= floor.app, 'going back takes a command').toBe(true);
      Object.assign(floor, { root, app });
      this.#count(root > 0 ? 'key of a later root' : 'key');
    }
    client.close();
  }

  /** A backup that is reported as good has every registered root, and its holders can open it. */
  async backUp(replica: Replica): Promise<void> {
    const answer = await replica.admin('CreateBackup');
    if (answer.status !== 200) return;
    (this.replicas.get(replica) as History).records['"release":"CreateBackup"']++;
    const { backup: text, problems = [] } = answer.json() as { backup: string; problems?: string[] };
    const backup = readBackup(text);
    const { roots } = replica.policy;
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
    this.backups.push({ text, shares, policy: replica.policy });
    this.#count('backup');
  }

  /** Restores on a new machine. That must work under the policy for which the backup was made. */
  async restore({ text, shares, policy: madeUnder }: SavedBackup, policy: Policy): Promise<void> {
    const serves = await this.#setUp(policy, async ({ port }) => {
      const { recipient } = (await post(port, 'GetRestoreKey', { challenge: '00'.repeat(32) })).body;
      if (typeof recipient !== 'string') return false;
      let restored = false;
      for (const share of shares) {
        const sent = { backup: text, encrypted_share: await encryptShare(recipient, { share, domain: 'localhost' }) };
        restored = (await post(port, 'SubmitShare', sent)).body['restored'] === true;
      }
      return restored;
    });
    if (policy === madeUnder && this.clockError === 0) expect(serves, 'a good backup restores').toBe(true);
    if (serves) this.#count('restore');
  }

  async join(source: Replica): Promise<void> {
    const onboard = async ({ port }: Replica): Promise<boolean> =>
      (await post(port, 'Onboard', { source_url: source.url, domain: 'localhost' })).status === 200;
    if (await this.#setUp(this.policy, onboard, source)) this.#count('join');
  }

  async #setUp(policy: Policy, getKeys: (replica: Replica) => Promise<boolean>, keep?: Replica): Promise<boolean> {
    const replica = await this.#emptySlot(policy, keep);
    await replica.start();
    if ((await getKeys(replica)) && (await replica.finish())) return true;
    await this.#lose(replica);
    return false;
  }

  /** With all slots taken, the oldest machine but `keep` is lost. */
  async #emptySlot(policy: Policy, keep?: Replica): Promise<Replica> {
    if (this.replicas.size === SLOTS) await this.#lose(this.at(this.at(0) === keep ? 1 : 0));
    const port = this.#ports.find((one) => [...this.replicas.keys()].every((other) => other.port !== one)) as number;
    const peers = this.#ports.filter((one) => one !== port).map((one) => `https://localhost:${one}`);
    const core = {
      expected_root: hex(FIRST.k256.publicKey),
      backup: { threshold: 2, holders: HOLDERS },
      audit: { peers, segment_mib: 1, retention_days: 400 },
    };
    const replica = new Replica(port, core, () => NOW + this.clockError, policy);
    const records = { '"release":"GetKey"': 0, '"release":"CreateBackup"': 0 };
    this.replicas.set(replica, { keys: new Map(), floor: { root: 0, app: 0 }, records });
    return replica;
  }

  async #lose(replica: Replica): Promise<void> {
    this.replicas.delete(replica);
    await replica.remove();
  }
}
