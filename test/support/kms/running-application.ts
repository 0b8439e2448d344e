// A KMS with default settings, and an application whose agent has fetched its keys on a machine that outlives the agent.
import { randomBytes } from 'node:crypto';
import { mkdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { createGuestAgentApp, type GuestAgentApp } from '../../../src/app/agent/guest-agent.ts';
import { bootInfo } from '../../../src/attestation/evidence/boot-info.ts';
import type { EvidenceSource } from '../../../src/attestation/evidence/evidence-source.ts';
import { decodeAttestation } from '../../../src/attestation/wire/decode.ts';
import { noGpus } from '../../../src/attester/gpu/no-gpus.ts';
import { sparePort } from '../../../src/cli/dev/free-port.ts';
import { proveWith } from '../../../src/client/prove.ts';
import { makeClientCertificate } from '../../../src/client/temp-ca-certificate.ts';
import { PROOF_KEY_NAME, type ProofKey } from '../../../src/lib/crypto/key-proof.ts';
import { hex } from '../../../src/lib/encoding/hex.ts';
import { SILENT } from '../../../src/lib/log/log.ts';
import type { MachineName } from '../../../src/simulator/machines.ts';
import type { AgentDirectory } from '../agent-directory.ts';
import { everyPlatform, machineNamed } from '../any-platform.ts';
import { cleanups } from '../cleanups.ts';
import { clock, type TestApp, testApp } from '../development-kms.ts';
import { agentDirectory, call } from '../running-agent.ts';
import { openSession, sessionEvidence } from '../session-client.ts';
import type { ClientIdentity } from '../tls-client.ts';
import { proofKeyIn } from './proofs.ts';
import { verified } from './callers.ts';
import { RELEASING } from './releasing-methods.ts';
import { Replica } from './replica.ts';
import { verifier } from './rotation.ts';

export class RunningApplication {
  /** Stands for the hardware, and changes with `reboot`. */
  machine: EvidenceSource;
  app: TestApp;
  readonly kms: Replica;
  readonly files: AgentDirectory;
  readonly #platform: MachineName;
  #proofKeyFile = '';
  #agent: GuestAgentApp | null = null;

  private constructor(platform: MachineName, kms: Replica, pin: string) {
    this.#platform = platform;
    this.kms = kms;
    const compose = { key_provider: 'kms', key_provider_id: pin };
    this.files = agentDirectory({ kmsUrls: [kms.url], withKeys: false, compose, sysConfig: { vm_config: '' } });
    this.app = testApp(readFileSync(this.path('app-compose.json'), 'utf8'));
    this.machine = machineNamed(platform, this.app);
    cleanups.push(() => this.#agent?.stop(0));
  }

  /** @param core further settings of the KMS */
  static async start(
    platform: MachineName,
    core: object = {},
    proofKeyFile = 'proof-key.json',
  ): Promise<RunningApplication> {
    const kms = new Replica({ port: await sparePort() });
    kms.core = { ...everyPlatform(kms.workspace), identity: { issuer: 'https://issuer.example' }, ...core };
    kms.policy = '{}';
    await kms.start();
    const root = await kms.newest();
    const running = new RunningApplication(platform, kms, root.ca_pubkey);
    const { osImageHash, composeHash } = bootInfo(await verified(running.machine), { view: 'runtime' });
    const entry = { composeHashes: [composeHash], allowAnyDevice: true, platforms: [platform.replace('-enclave', '')] };
    kms.policy = JSON.stringify({ osImages: [osImageHash], apps: { [hex(running.app.appId)]: entry } });
    await kms.owner.register(root);
    running.#proofKeyFile = running.path(proofKeyFile);
    mkdirSync(dirname(running.#proofKeyFile), { recursive: true });
    await running.startAgent();
    return running;
  }

  path(name: string): string {
    return join(this.files.path, name);
  }

  /** Adds fields to the application's entry. */
  edit(fields: object): void {
    const policy = JSON.parse(this.kms.policy);
    Object.assign(policy.apps[hex(this.app.appId)], fields);
    this.kms.policy = JSON.stringify(policy);
  }

  /** Stops it first if it runs. @param onFailure is told why the KMS gave no keys, and the start then goes on waiting */
  async startAgent(provisioning: object = {}, onFailure?: (text: string) => void): Promise<void> {
    await this.#agent?.stop(0);
    const { machine: evidence } = this;
    const platform = { evidence, gpus: noGpus('none'), simulatorForm: false, banner: [], collateral: null };
    const config = this.files.config({ default: { core: { provisioning } }, external: { enabled: false } });
    const tell = (fields: object): void => void ('error' in fields && onFailure?.(String(fields.error)));
    this.#agent = createGuestAgentApp(config, {
      platform: { ...platform, measuresProvisioning: false },
      verifier,
      clock,
      log: { ...SILENT, warn: tell, error: tell },
      engineSocket: this.path('docker.sock'),
      runtimeEventLog: this.path('events.log'),
      proofKeyFile: this.#proofKeyFile,
    });
    await this.#agent.start();
  }

  /** @param launch the host's pin, which only SEV-SNP has here */
  reboot(launch: { readonly appEpoch?: number } = {}): void {
    rmSync(this.#proofKeyFile, { force: true });
    this.machine = machineNamed(this.#platform, { ...this.app, ...launch });
  }

  /** Allows a new version with this root pin in place of the old one, and boots its machine up to the request for keys. */
  async upgrade(pin: string): Promise<void> {
    const file = this.path('app-compose.json');
    const text = JSON.stringify({ ...JSON.parse(readFileSync(file, 'utf8')), name: 'repaired', key_provider_id: pin });
    writeFileSync(file, text);
    this.app = { ...testApp(text), appId: this.app.appId };
    this.reboot();
    this.edit({ composeHashes: [bootInfo(await verified(this.machine), { view: 'runtime' }).composeHash] });
  }

  /** A call on the guest socket. */
  async ask(method: string, message: object = {}): Promise<Record<string, unknown>> {
    return (await call(this.files.dstackSock, `http://localhost/${method}`, message)).json;
  }

  /** The evidence of an application that attests whatever bytes it is sent. */
  get oracle(): EvidenceSource {
    // There, only upstream's agent does that.
    if (this.#platform === 'sev-snp') return this.machine;
    const attest = async (bytes: Uint8Array) => {
      const { attestation } = await this.ask('Attest', { report_data: hex(bytes) });
      return decodeAttestation(Buffer.from(String(attestation), 'hex'));
    };
    return { ...this.machine, attest };
  }

  async proofKey(epochs: object = {}): Promise<ProofKey> {
    const answer = await this.ask('GetKey', { path: PROOF_KEY_NAME, with_epochs: true, ...epochs });
    const key = Buffer.from(String(answer['key']), 'hex');
    return { key, rootEpoch: Number(answer['root_epoch']), appEpoch: Number(answer['app_epoch']) };
  }

  /** The proof key of app epoch 0, from the files of the KMS. */
  derivedProofKey(rootEpoch: number): ProofKey {
    return proofKeyIn(this.kms.workspace, this.app, { rootEpoch, appEpoch: 0 });
  }

  /** Restarts the KMS without its audit log. */
  async forgetReleases(): Promise<void> {
    this.kms.core['audit'] = { directory: this.kms.path('another log') };
    await this.kms.start();
  }

  /** A key with an attested certificate from the agent, as a TLS client shows them. */
  async certificate(wanted: object, from: 'GetTlsKey' | 'Tappd' = 'GetTlsKey'): Promise<NonNullable<ClientIdentity>> {
    const request = { usage_ra_tls: true, ...wanted };
    const { key, certificate_chain: chain } =
      from === 'Tappd'
        ? (await call(this.files.tappdSock, 'http://localhost/prpc/DeriveKey', request)).json
        : await this.ask('GetTlsKey', request);
    return { key: String(key), cert: (chain as string[]).join('') };
  }

  /** What each method that needs a proof answers a caller: `released`, or the text of the refusal. */
  async released(caller: Caller = {}): Promise<Record<string, string>> {
    const { evidence = this.oracle, proofKey = null, isBound = false, epochs = {} } = caller;
    const prove = proveWith(() => proofKey);
    const identity =
      caller.identity ?? (await makeClientCertificate(null, { evidence, prove, clock, random: randomBytes }));
    const session = await openSession('prpc over HTTP/1.1', this.kms.port, { key: identity.key, cert: identity.cert });
    cleanups.push(() => session.close());
    if (isBound) {
      const nonce = (await session.call('GetSessionChallenge')).bytes('nonce');
      const attestation = await sessionEvidence(this.oracle, session.exporter, identity.cert, nonce);
      const { status, json } = await session.call('BindSession', { attestation });
      if (status !== 200) throw new Error(String(json['error']));
    }
    const outcomes: Record<string, string> = {};
    for (const method of caller.identity ? FOR_KEYS : [...FOR_KEYS, ...FOR_IDENTITIES]) {
      const challenge = (await session.call('GetIdentityBundle')).bytes('challenge');
      const { request, gives } = RELEASING[method];
      const message = await request({ machine: evidence, challenge, proofKey });
      const { json } = await session.call(
        method,
        FOR_KEYS.some((one) => one === method) ? { ...message, ...epochs } : message,
      );
      outcomes[method.slice(4)] = json[gives] === undefined ? String(json['error']) : 'released';
    }
    return outcomes;
  }
}

const FOR_KEYS = ['KMS.GetKey', 'KMS.GetAppKey'] as const;
const FOR_IDENTITIES = ['KMS.IssueSvid', 'KMS.IssueJwtSvid'] as const;

export interface Caller {
  /** By default, the application's oracle. */
  readonly evidence?: Pick<EvidenceSource, 'attest'>;
  /** A certificate in place of a new one. Its holder asks only for keys. */
  readonly identity?: NonNullable<ClientIdentity>;
  readonly proofKey?: ProofKey | null;
  /** Binds the session with evidence from the oracle. */
  readonly isBound?: boolean;
  readonly epochs?: { readonly root_epoch?: number; readonly app_epoch?: number };
}
