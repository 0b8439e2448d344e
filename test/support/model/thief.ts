// The model's thief. It starts from copies of the test's own files and keys, and calls only the test's replicas.
import { existsSync, readdirSync, readFileSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { expect } from 'vitest';
import { decodeAttestation } from '../../../src/attestation/wire/decode.ts';
import { readBackup } from '../../../src/kms/backup/backup-file.ts';
import { AppKeyDeriver } from '../../../src/kms/keys/derive-app-keys.ts';
import { attestationIn } from '../../../src/kms/keys/rpc-certificate.ts';
import { p256ChildKey, verifyP256 } from '../../../src/lib/crypto/p256.ts';
import { p256KeyFromPem } from '../../../src/lib/crypto/p256-pem.ts';
import { K256Key } from '../../../src/lib/crypto/sign-message.ts';
import { hex } from '../../../src/lib/encoding/hex.ts';
import { testApp } from '../development-kms.ts';
import { RELEASING, type ReleasingMethod } from '../kms/releasing-methods.ts';
import { sessionEvidence } from '../session-client.ts';
import { certificateOf, connected, type Connection, failureOf, hostOfRoot, USUAL_HOST } from './connection.ts';
import { HOLDERS } from './fleet.ts';
import { type Instance, type Keys, keysIn, proofKeyIn } from './guest.ts';
import { Credential, INSTANCE_ID, type Machine } from './machine.ts';
import { ADMIN_TOKEN, type Member, oldestRoot, type Policy } from './member.ts';

/** A root, or something of one application under it. */
export interface Secret {
  /** Public keys of the CAs up to its root, hex. */
  readonly roots: readonly string[];
  readonly app?: string;
  readonly appEpoch?: number;
  /** For a certificate from SignCert, the version whose evidence got it. */
  readonly certifies?: string | undefined;
}

export const rootsUpTo = ({ roots }: Policy, epoch: number): string[] =>
  roots.slice(0, epoch + 1).map(({ caPubkey }) => caPubkey);

interface Means {
  readonly name: string;
  readonly app: string;
  readonly composeHash?: string;
  readonly credential: Credential;
  /** A machine that makes fresh evidence for the thief. */
  readonly machine?: Machine;
}

export class Thief {
  /** All that it has copied or fetched. What it derives is as old as what it derives it from. */
  readonly loot: (Secret & { readonly what: string })[] = [];
  /** By the public key of the CA. */
  readonly roots = new Map<string, AppKeyDeriver>();
  /** Keys of applications, hex. */
  readonly #keys = new Set<string>();
  /** Each with the state of every replica at its last try there. */
  readonly #means = new Map<Means, Map<Member, number>>();
  readonly #machines = { imitated: new Set<Machine>(), seized: new Set<Machine>() };
  #hasToken = false;
  readonly #count: (event: string) => void;

  constructor(count: (event: string) => void) {
    this.#count = count;
  }

  /** With the roots that were set aside, and with the admin token. */
  copyDirectory({ workspace: { keys } }: Member): void {
    const read = (...names: string[]): Buffer => readFileSync(join(keys, ...names));
    for (const name of readdirSync(keys, { recursive: true, encoding: 'utf8' })) {
      const k256 = join(dirname(name), 'root-k256.key');
      if (/(^|\/)root-ca\.key$/.test(name) && existsSync(join(keys, k256)))
        this.#takeRoot(String(read(name)), read(k256), [], 'a copied root');
    }
    const attestation = attestationIn(String(read('rpc.crt')));
    if (attestation !== null)
      this.take({
        name: 'rpc.key',
        app: 'kms',
        credential: new Credential(p256KeyFromPem(String(read('rpc.key'))), attestation),
      });
    this.#hasToken = true;
  }

  copyKeys({ disk, k256 }: Pick<Keys, 'disk' | 'k256'>): void {
    this.#keys.add(disk).add(k256);
  }

  take(means: Means): void {
    this.#means.set(means, new Map());
    this.#count(`thief has ${means.name}`);
  }

  opensDiskOf({ files }: Instance): boolean {
    return [...files.disk.volume.slots].some((key) => this.#keys.has(key));
  }

  /**
   * Derives and fetches until nothing new comes of it.
   * @param instances all that have ever run: their certificates are public, and their hosts keep their disks
   */
  async work(replicas: readonly Member[], instances: readonly Instance[]): Promise<void> {
    const size = (): number => this.#keys.size + this.roots.size;
    for (let known = -1; known !== size();) {
      known = size();
      for (const instance of instances) await this.#derive(instance);
      for (const [means, tried] of this.#means)
        for (const replica of replicas) {
          if (!replica.isServing || tried.get(replica) === replica.changes) continue;
          tried.set(replica, replica.changes);
          await this.#try(means, replica);
        }
    }
  }

  async #derive(instance: Instance): Promise<void> {
    const { keys, machine, anchor, files } = instance;
    const { app, composeHash } = machine;
    const { appId } = testApp(app);
    const { imitated, seized } = this.#machines;
    // The thief derives it, or finds its proof in a stolen certificate.
    const proofKey = proofKeyIn(keys);
    for (const root of this.roots.values())
      this.copyKeys({
        disk: hex(root.disk(appId, keys.appEpoch, INSTANCE_ID)),
        k256: hex(root.k256(appId, keys.appEpoch).key.scalar),
      });
    // One key for each machine is enough: the KMS sees the same measurements with all of them.
    if (this.#keys.has(keys.k256) && !imitated.has(machine)) {
      imitated.add(machine);
      const key = p256ChildKey(Buffer.from(keys.k256, 'hex'), [Buffer.from('tls')]);
      this.take({
        name: 'a derived TLS key',
        app,
        composeHash,
        credential: new Credential(key, await machine.attest(key.spki), proofKey),
      });
    }
    for (const writer of this.opensDiskOf(instance) ? files.disk.volume.stored : []) {
      if (imitated.has(writer)) continue;
      imitated.add(writer);
      this.take({
        name: 'a TLS key from a disk',
        app,
        composeHash: writer.composeHash,
        credential: (await writer.credential()).withProof(proofKey),
      });
    }
    // Whoever has a guest's root can play its KMS and write to its disk, and so run code in it.
    if (this.roots.has(hex(anchor.spki)) && !seized.has(machine)) {
      seized.add(machine);
      const credential = (await machine.credential()).withProof(proofKey);
      this.take({ name: 'a running guest', app, composeHash, credential, machine });
    }
  }

  async #try(means: Means, replica: Member): Promise<void> {
    const { rules, port, adminPort } = replica;
    // Such a replica has nothing to give that the thief cannot derive.
    if (rules.roots.every(({ caPubkey }) => this.roots.has(caPubkey)) && means.app !== 'kms') return;
    const hosts = [USUAL_HOST];
    for (let epoch = rules.rootEpoch; epoch > oldestRoot(rules); epoch--) hosts.push(hostOfRoot(epoch));
    const listeners = [
      ...hosts.map((host) => ['KMS', { port, host }] as const),
      ...(this.#hasToken ? [['Admin', { port: adminPort, host: USUAL_HOST, token: ADMIN_TOKEN }] as const] : []),
    ];
    const { cert, context } = means.credential.tls();
    for (const [service, address] of listeners)
      await connected(address, context, async (kms) => {
        await failureOf(async () => {
          const nonce = Buffer.from(String((await kms.get(`${service}.GetSessionChallenge`))['nonce']), 'hex');
          const fresh = means.machine && (await sessionEvidence(means.machine.evidence, kms.exporter, cert, nonce));
          await kms.get(`${service}.BindSession`, { attestation: fresh ?? means.credential.attestation });
        });
        for (const [method, calls] of Object.entries(this.#calls(means, rules, kms)))
          for (const call of method.startsWith(service) ? calls : [])
            this.#count(`thief ${(await failureOf(() => call(method))) === null ? 'gets' : 'is refused'} ${method}`);
      });
  }

  /** A new releasing method does not compile until it is tried here. */
  #calls({ name, app, composeHash, credential, machine }: Means, rules: Policy, kms: Connection) {
    const current = rules.apps[app]?.currentAppEpoch ?? 0;
    const got = (method: string, rootEpoch: number, appEpoch = current): void => {
      const what = `${method} of ${app} at epochs ${rootEpoch}/${appEpoch}, by ${name}`;
      const certifies = method === 'KMS.SignCert' ? composeHash : undefined;
      this.loot.push({ what, app, appEpoch, certifies, roots: rootsUpTo(rules, rootEpoch) });
    };
    const selectors = [
      {},
      { pinned_ca_pubkey: rootsUpTo(rules, rules.rootEpoch).at(-1) ?? '' },
      { app_epoch: current + 1 },
      // The keys under its own roots it derives.
      ...rules.roots.flatMap(({ caPubkey }, root_epoch) =>
        this.roots.has(caPubkey)
          ? []
          : Array.from({ length: current + 1 }, (_, app_epoch) => ({ root_epoch, app_epoch })),
      ),
    ];
    const keys = (request: object) =>
      selectors.map((selector) => async (method: string) => {
        const answer = keysIn(await kms.get(method, { ...request, ...selector }));
        got(method, answer.rootEpoch, answer.appEpoch);
        if (method === 'KMS.GetAppKey') this.copyKeys(answer);
      });
    const identity = async (method: string): Promise<void> => {
      const challenge = Buffer.from(String((await kms.get('GetIdentityBundle'))['challenge']), 'hex');
      const replay = { attest: async () => decodeAttestation(credential.attestation) };
      await kms.get(
        method,
        await RELEASING[method as 'KMS.IssueSvid'].request({
          machine: machine?.evidence ?? replay,
          challenge,
          proofKey: credential.proofKey,
        }),
      );
      got(method, rules.rootEpoch);
    };
    const handover = async (method: string): Promise<void> => {
      let earlier: readonly string[] = [];
      for (const root of (await kms.get(method, { knows_leak_mark: true }))['keys'] as Record<
        'ca_key' | 'k256_key',
        string
      >[])
        earlier = this.#takeRoot(
          root.ca_key,
          Buffer.from(root.k256_key, 'hex'),
          earlier,
          `${method} of root ${earlier.length}, by ${name}`,
        );
    };
    const backup = async (method: string): Promise<void> => {
      const { holders } = readBackup(String((await kms.get(method))['backup']));
      expect(holders, 'only the holders can open a backup').toMatchObject(HOLDERS);
    };
    return {
      'KMS.GetKey': keys({ name: 'key' }),
      'KMS.GetAppKey': keys({ api_version: 1 }),
      'KMS.SignCert': (['app.example', app === 'gateway' ? 'dstack-gateway' : 'dstack-guest-agent'] as const).map(
        (subject) => async (method: string) => {
          const [, appCa] = (await kms.get(method, credential.request(subject)))['certificate_chain'] as string[];
          const { tbs, signature } = certificateOf(appCa);
          got(
            method,
            rules.roots.findIndex(({ caPubkey }) => verifyP256(Buffer.from(caPubkey, 'hex'), tbs, signature)),
          );
        },
      ),
      'KMS.IssueSvid': [identity],
      'KMS.IssueJwtSvid': [identity],
      'KMS.GetKmsKey': [handover],
      'Admin.GetKmsKey': [handover],
      // The token alone decides this one.
      'Admin.CreateBackup': app === 'kms' ? [backup] : [],
    } satisfies Record<ReleasingMethod, readonly ((method: string) => Promise<void>)[]>;
  }

  /** @returns `earlier` and this root */
  #takeRoot(caKey: string, k256: Uint8Array, earlier: readonly string[], what: string): readonly string[] {
    const rootCaKey = p256KeyFromPem(caKey);
    const name = hex(rootCaKey.spki);
    if (!this.roots.has(name)) this.roots.set(name, new AppKeyDeriver({ rootCaKey, k256: new K256Key(k256) }));
    const roots = [...earlier, name];
    this.loot.push({ what, roots });
    return roots;
  }
}
