// One deployed version of an application, booted as upstream's flows do it (notes/epochs.md sections 6.2, 13 and 14).
import type { EpochOptions } from '../../../src/client/key-epochs.ts';
import type { KmsClient } from '../../../src/client/kms-client.ts';
import { type ProofKey, proofKeyOf } from '../../../src/lib/crypto/key-proof.ts';
import { p256KeyFromPem } from '../../../src/lib/crypto/p256-pem.ts';
import { x25519PublicKey } from '../../../src/lib/crypto/x25519.ts';
import { hex } from '../../../src/lib/encoding/hex.ts';
import { DstackError, messageChain } from '../../../src/lib/errors/base.ts';
import type { Certificate } from '../../../src/lib/x509/certificate.ts';
import { loadCertificateAuthority } from '../../../src/lib/x509/certificate-authority.ts';
import type { CertificateIssuer } from '../../../src/lib/x509/issue.ts';
import { clientOn } from '../kms/rotation.ts';
import type { Message } from '../session-client.ts';
import { certificateOf, type Chain, connected, demand, leadsTo, Stopped } from './connection.ts';
import { appIdOf, Machine, type Subject } from './machine.ts';

/**
 * - `F1`, before dstack 0.6.4, takes its anchor from GetTempCaCert, and knows no epochs.
 * - `F2` is the same with epochs: it opens its disk and its env file with the keys that they record.
 * - `F3` is like F2 but takes its anchor from the answer of GetAppKey. As since 0.6.7, it asks for the app epoch that its
 *   host pins, and measures the one that it got. Its Compose file allows the conversion of its disk.
 * - `own` uses our client, and treats the app epoch like F3. Once it runs, it copies its data from the old keys to the new ones.
 *
 * Only `own` makes proofs. The entries of the others waive them, as an owner must for a rotation.
 */
export type Flow = 'F1' | 'F2' | 'F3' | 'own';

export interface Epochs {
  readonly rootEpoch: number;
  readonly appEpoch: number;
}

/** All hex. */
export interface Keys extends Epochs, Readonly<Record<'disk' | 'k256' | 'env' | 'sealedEnv', string>> {}

/** Stands for a volume key, which is never changed. */
export interface Volume {
  /** Each key that a slot has ever had: the host can keep every header. */
  readonly slots: Set<string>;
  /** The machines that have stored their attested TLS key on it. */
  readonly stored: Set<Machine>;
}

export interface Files {
  /** null for an empty disk. */
  readonly disk: (Epochs & { readonly slot: string; readonly volume: Volume }) | null;
  /** Opens under the secret of this public key. null for an application without secrets. */
  readonly env: (Epochs & { readonly sealedTo: string }) | null;
}

export interface Instance {
  readonly anchor: Certificate;
  readonly keys: Keys;
  readonly gatewayAppId: string;
  readonly machine: Machine;
  /** As its boot has left them. */
  readonly files: Files & { readonly disk: object };
}

export interface Deployment {
  readonly app: string;
  readonly flow: Flow;
  readonly composeHash: string;
  /** Public key of a root's CA, hex; null for none. */
  readonly pin: string | null;
  readonly host: string;
}

const epochsIn = (answer: Record<string, unknown>): Epochs => ({
  rootEpoch: Number(answer['root_epoch'] ?? 0),
  appEpoch: Number(answer['app_epoch'] ?? 0),
});

export const keysIn = (answer: Record<string, unknown>): Keys => ({
  ...epochsIn(answer),
  disk: String(answer['disk_crypt_key']),
  k256: String(answer['k256_key']),
  env: String(answer['env_crypt_key']),
  sealedEnv: String(answer['sealed_env_key']),
});

export const proofKeyIn = (keys: Keys): ProofKey => proofKeyOf(Buffer.from(keys.k256, 'hex'), keys);

export class Guest {
  readonly deployment: Deployment;
  files: Files = { disk: null, env: null };
  /** With the certificate that it has cached; null if it got none. */
  running: (Instance & { chain: Chain | null }) | null = null;
  readonly #machines = new Map<string, Machine>();
  #tempCa: (() => CertificateIssuer) | undefined;

  constructor(deployment: Deployment) {
    this.deployment = deployment;
  }

  /** What its owner does before a deployment. */
  async seal(port: number): Promise<Files['env']> {
    const { app, flow, host } = this.deployment;
    const method = flow === 'F1' ? 'GetAppEnvEncryptPubKey' : 'GetSealedEnvPubKey';
    const answer = await connected({ port, host }, null, (kms) => kms.get(method, { app_id: appIdOf(app) }));
    return { ...epochsIn(answer), sealedTo: String(answer['public_key']) };
  }

  /**
   * Changes nothing, so it also tells whether a boot would work.
   * @param pinned the app epoch that the host pins
   * @throws Stopped
   */
  async boot(port: number, pinned?: number): Promise<Instance> {
    const { flow, pin } = this.deployment;
    const { anchor, keys, gatewayAppId } = await this.#bootKeys(port, pinned);
    demand(pin === null || pin === hex(anchor.spki), 'the key provider is not the pinned one');
    const { rootEpoch, appEpoch } = keys;
    const keysOf = async (recorded: Epochs, stage: string): Promise<Keys> => {
      if (flow === 'F1' || (recorded.rootEpoch === rootEpoch && recorded.appEpoch === appEpoch)) return keys;
      demand(recorded.rootEpoch <= rootEpoch && recorded.appEpoch <= appEpoch, 'a recorded epoch is in the future');
      return this.keys(port, { anchor, keys, machine: this.#machine(anchor, stage, appEpoch) }, recorded);
    };
    const sealingKey = ({ env, sealedEnv }: Keys): string =>
      hex(x25519PublicKey(Buffer.from(flow === 'F1' ? env : sealedEnv, 'hex')));

    const { disk, env } = this.files;
    const opensAfter = flow === 'own' ? 'system-ready' : 'storage-fs';
    demand(disk === null || (await keysOf(disk, opensAfter)).disk === disk.slot, 'the disk does not open');
    demand(
      env === null || sealingKey(await keysOf(env, 'system-ready')) === env.sealedTo,
      'the env file does not open',
    );
    const isNew = disk === null || (flow === 'own' && disk.slot !== keys.disk);
    const volume: Volume = isNew ? { slots: new Set(), stored: new Set() } : disk.volume;
    const files = {
      disk: { rootEpoch, appEpoch, slot: keys.disk, volume },
      env: env && { rootEpoch, appEpoch, sealedTo: sealingKey(keys) },
    };
    return { anchor, keys, gatewayAppId, files, machine: this.#machine(anchor, 'system-ready', appEpoch) };
  }

  /** The keys of given epochs, for a machine that has measured its key provider. */
  async keys(
    port: number,
    at: Pick<Instance, 'anchor' | 'keys' | 'machine'>,
    { rootEpoch, appEpoch }: Epochs,
  ): Promise<Keys> {
    if (this.deployment.flow === 'own')
      return (await this.#ownKeys(port, at.machine, { rootEpoch, appEpoch }, proofKeyIn(at.keys))).keys;
    return keysIn(
      await this.#call(port, at, 'GetAppKey', { api_version: 1, root_epoch: rootEpoch, app_epoch: appEpoch }),
    );
  }

  async certificate(port: number, at: Instance, subject: Subject): Promise<Chain> {
    const request = (await at.machine.credential()).request(subject);
    const chain =
      this.deployment.flow === 'own'
        ? (await this.#own(port, at.machine, (client) => client.signCert(request.csr, request.signature, '')))
            .certificateChain
        : ((await this.#call(port, at, 'SignCert', request))['certificate_chain'] as string[]);
    return chain.map(certificateOf);
  }

  async #bootKeys(port: number, appEpoch?: number): Promise<Pick<Instance, 'anchor' | 'keys' | 'gatewayAppId'>> {
    const { flow, host } = this.deployment;
    const machine = this.#machine(null, 'boot-mr-done');
    const read = (anchor: Certificate, answer: Record<string, unknown>) => ({
      anchor,
      keys: keysIn(answer),
      gatewayAppId: String(answer['gateway_app_id']),
    });
    if (flow === 'own') return this.#ownKeys(port, machine, { appEpoch });
    if (flow === 'F3')
      return connected({ port, host }, (await machine.credential()).tls().context, async (kms) => {
        const leaf = kms.shown().slice(0, 1);
        const answer = await kms.get('GetAppKey', {
          api_version: 1,
          ...(appEpoch !== undefined && { app_epoch: appEpoch }),
        });
        const anchor = certificateOf(answer['ca_cert']);
        demand(leadsTo(leaf, anchor), 'the CA in the answer has not signed the certificate of the KMS');
        return read(anchor, answer);
      });
    const cas = await connected({ port, host }, null, (kms) => kms.get('GetTempCaCert'));
    this.#tempCa = () =>
      loadCertificateAuthority(String(cas['temp_ca_cert']), p256KeyFromPem(String(cas['temp_ca_key'])));
    const anchor = certificateOf(cas['ca_cert']);
    return read(anchor, await this.#call(port, { anchor, machine }, 'GetAppKey', { api_version: 1 }));
  }

  async #call(
    port: number,
    { anchor, machine }: Pick<Instance, 'anchor' | 'machine'>,
    method: string,
    message: Message,
  ) {
    const { context } = (await machine.credential()).tls(this.#tempCa);
    return connected({ port, host: this.deployment.host }, context, async (kms) => {
      demand(leadsTo(kms.shown(), anchor), 'the guest does not trust the KMS');
      return kms.get(method, message);
    });
  }

  async #ownKeys(port: number, machine: Machine, epochs: EpochOptions, proofKey?: ProofKey) {
    const got = await this.#own(port, machine, (client) => client.getAppKey('', epochs), proofKey);
    const { rootEpoch = 0, appEpoch = 0, sealedEnvKey = new Uint8Array(), gatewayAppId } = got;
    const secrets = { disk: hex(got.diskCryptKey), k256: hex(got.k256Key), env: hex(got.envCryptKey) };
    const keys = { rootEpoch, appEpoch, ...secrets, sealedEnv: hex(sealedEnvKey) };
    return { anchor: certificateOf(got.caCert), keys, gatewayAppId };
  }

  /** Our client always calls the usual address. */
  #own<T>(
    port: number,
    { evidence }: Machine,
    use: (client: KmsClient) => Promise<T>,
    proofKey?: ProofKey,
  ): Promise<T> {
    return use(clientOn(port, evidence, this.deployment.pin, proofKey)).catch((error: unknown) => {
      throw error instanceof DstackError ? new Stopped(messageChain(error)) : error;
    });
  }

  #machine(anchor: Certificate | null, until: string, appEpoch?: number): Machine {
    const { app, composeHash, flow } = this.deployment;
    const measured = flow === 'F3' || flow === 'own' ? appEpoch : undefined;
    const provider = anchor && ({ name: 'kms', id: hex(anchor.spki) } as const);
    const name = `${until} ${provider?.id} ${measured}`;
    const machine = this.#machines.get(name) ?? new Machine(app, composeHash, provider, until, measured);
    this.#machines.set(name, machine);
    return machine;
  }
}
