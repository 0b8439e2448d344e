// What ends in an agent. The agent's clock moves past each end.
import { X509Certificate } from 'node:crypto';
import { readFileSync, renameSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import type { AgentListeners } from '../../../src/app/agent/external-listener.ts';
import { createGuestAgentApp } from '../../../src/app/agent/guest-agent.ts';
import { type RecordedAnswer, recordingJson } from '../../../src/attestation/recording.ts';
import { sparePort } from '../../../src/cli/dev/free-port.ts';
import { p256KeyFromPem } from '../../../src/lib/crypto/p256-pem.ts';
import { SILENT } from '../../../src/lib/log/log.ts';
import type { EndingKind } from '../../../src/lib/x509/ending.ts';
import { certificatePem, parsePemChain } from '../../../src/lib/x509/pem.ts';
import type { MachineName } from '../../../src/simulator/machines.ts';
import type { AgentDirectory } from '../agent-directory.ts';
import { machineNamed } from '../any-platform.ts';
import { cleanups } from '../cleanups.ts';
import { IMAGE, NOW, SEED } from '../development-kms.ts';
import type { Replica } from '../kms/replica.ts';
import { agentDirectory, call } from '../running-agent.ts';
import { DAY, HOUR } from './scene.ts';
import { answersOf, APP, ASK, changed, END, redated, tpmKey, vendorKms } from './vendors.ts';

/** A machine whose agent can be started again. */
export class Guest {
  readonly directory: AgentDirectory;
  readonly warnings: Record<string, unknown>[] = [];
  readonly #settings: Record<string, unknown>;
  readonly #clock: () => number;
  #listeners: AgentListeners | null = null;
  #stop = async (): Promise<void> => undefined;

  constructor(directory: AgentDirectory, settings: Record<string, unknown>, clock: () => number) {
    [this.directory, this.#settings, this.#clock] = [directory, settings, clock];
    cleanups.push(() => this.#stop());
  }

  async boot(): Promise<this> {
    await this.#stop();
    const warn = (fields: object, message: string): void => void this.warnings.push({ ...fields, message });
    const agent = createGuestAgentApp(this.directory.config(this.#settings), {
      engineSocket: join(this.directory.path, 'docker.sock'),
      clock: this.#clock,
      log: { ...SILENT, warn },
      onServing: (listeners) => (this.#listeners = listeners),
    });
    this.#stop = () => agent.stop(0);
    await agent.start();
    return this;
  }

  /** Rejects with the text of a refusal. */
  async ask(path: string, body: object): Promise<Record<string, unknown>> {
    const { status, json } = await call(this.directory.dstackSock, `http://localhost${path}`, body);
    if (status !== 200) throw new Error(JSON.stringify(json));
    return json;
  }

  /** The status and the answer, as a stranger gets them. */
  async health(): Promise<Record<string, unknown>> {
    const { port } = (this.#listeners?.external?.address ?? {}) as { port: number };
    const { status, json } = await call(null, `http://127.0.0.1:${port}/prpc/v1/Health?json`);
    return { status, ...json };
  }

  async metrics(): Promise<string> {
    const { port } = (this.#listeners?.sockets[0]?.address ?? {}) as { port: number };
    return (await fetch(`http://127.0.0.1:${port}/metrics`)).text();
  }
}

/** An agent that depends on one thing which ends soon. */
export interface AgentScene {
  readonly guest: Guest;
  now(): number;
  /** What the end stops. Rejects with the cause. */
  use(): Promise<unknown>;
  readonly refusal: RegExp;
  end(): unknown;
  renew(): unknown;
}

const METRICS = { sockets: [{ address: '127.0.0.1', port: 0, methods: ['metrics'] }] };

function replace(path: string, text: string): void {
  writeFileSync(`${path}.new`, text, { mode: 0o600 });
  renameSync(`${path}.new`, path);
}

/** Not started. */
function guestOf(kms: Replica, file: string, clock: () => number, more: object = {}, provisioning: object = {}): Guest {
  const { publicKey } = new X509Certificate(readFileSync(join(kms.workspace.keys, 'root-ca.crt')));
  const pin = publicKey.export({ type: 'spki', format: 'der' }).toString('hex');
  const directory = agentDirectory({
    kmsUrls: [`https://localhost:${kms.port}`],
    withKeys: false,
    compose: { key_provider: 'kms', key_provider_id: pin },
    sysConfig: { vm_config: JSON.stringify({ os_image_hash: IMAGE.toString('hex') }) },
  });
  const { sev_snp_tcb_requirements_file: _ofKms, ...trust } = kms.workspace.core['attestation'] as Record<
    string,
    unknown
  >;
  const core = {
    ...trust,
    collateral_file: file,
    provisioning,
    simulator: { mock_attestation_seed: SEED.toString('hex') },
  };
  return new Guest(directory, { default: { core }, ...METRICS, ...more }, clock);
}

/** One agent keeps running, and another machine with the same file boots. The KMS has good collateral of its own. */
export async function inAgentsFile(
  platform: MachineName,
  ending: readonly RecordedAnswer[],
  provisioning: object = {},
): Promise<AgentScene> {
  const { kms } = vendorKms();
  writeFileSync(kms.path('collateral.json'), recordingJson(answersOf()));
  kms.overrides = { ...kms.overrides, evidence: machineNamed(platform, APP) };
  await kms.start();
  const file = kms.path('of-agents.json');
  replace(file, recordingJson(ending));
  let now = NOW;
  const [guest, other] = [guestOf(kms, file, () => now, {}, provisioning), guestOf(kms, file, () => now)];
  await Promise.all([guest.boot(), other.boot()]);
  return {
    guest,
    now: () => now,
    use: () => other.ask('/GetKey', { path: 'a' }),
    refusal: /expired|revocation list/,
    end: () => ((now = END + 1), other.boot()),
    renew: () => replace(file, recordingJson(answersOf({ intel: END }))),
  };
}

async function ownCa(): Promise<AgentScene> {
  const directory = agentDirectory();
  const keys = JSON.parse(readFileSync(directory.keysFile, 'utf8'));
  const key = p256KeyFromPem(keys.key_provider.None.key);
  const issuer = { sign: (tbs: Uint8Array): Uint8Array => key.sign(tbs) };
  const writeKeys = (end: number): void => {
    const ca_cert = certificatePem(redated(parsePemChain(keys.ca_cert, 1)[0], issuer, end));
    replace(directory.keysFile, JSON.stringify({ ...keys, ca_cert }));
  };
  writeKeys(END);
  let now = NOW;
  const guest = await new Guest(directory, METRICS, () => now).boot();
  return {
    guest,
    now: () => now,
    // As a peer judges it.
    async use() {
      const chain = (await guest.ask('/GetTlsKey', { subject: 'a' }))['certificate_chain'] as [string, string];
      const [leaf, ca] = [new X509Certificate(chain[0]), new X509Certificate(chain[1])];
      if (!leaf.verify(ca.publicKey) || !ca.verify(ca.publicKey)) throw new Error('a wrong signature');
      if (Date.parse(ca.validTo) < now * 1000) throw new Error('the CA has expired');
    },
    refusal: /the CA has expired/,
    end: () => (now = END + 1),
    renew: () => (writeKeys(END + 3650 * DAY), guest.boot()),
  };
}

/** The KMS goes away, and the machine is paused, which is how an agent's time moves ahead. */
export async function svidOf(lifetime: number): Promise<AgentScene & { approach(): Promise<void> }> {
  const { kms, time } = vendorKms({ port: await sparePort() });
  kms.core['identity'] = { trust_domain: 'fleet.test', svid_lifetime: lifetime };
  await kms.start();
  const file = kms.path('collateral.json');
  const svid = kms.path('svid/svid.pem');
  const guest = await guestOf(kms, file, () => time.now, { identity: { directory: kms.path('svid') } }).boot();
  const use = async (): Promise<void> => {
    if (Date.parse(new X509Certificate(readFileSync(svid)).validTo) < time.now * 1000)
      throw new Error('it has expired');
  };
  return {
    guest,
    now: () => time.now,
    use,
    refusal: /it has expired|ENOENT/,
    async approach() {
      await kms.stop();
      time.now += lifetime * 0.8;
    },
    end: () => (time.now += lifetime * 0.3),
    renew: () => kms.start(),
  };
}

type AgentRow = readonly [kind: EndingKind, scene: () => Promise<AgentScene & { approach?(): Promise<void> }>];

export const AGENT_ROWS: readonly AgentRow[] = [
  ['intel-collateral', () => inAgentsFile('tdx', answersOf({ intel: END - 30 * DAY }))],
  ['google-list', () => inAgentsFile('gcp-tdx', answersOf({ google: END }))],
  [
    'google-ca',
    () =>
      inAgentsFile(
        'gcp-tdx',
        changed(answersOf(), /intermediate\.der$/, (der) => redated(der, tpmKey('tpm-root'), END)),
      ),
  ],
  [
    'amd-certificate',
    () =>
      inAgentsFile(
        'sev-snp',
        changed(answersOf(), /blSPL/, (der) => redated(der, ASK.key, END)),
      ),
  ],
  ['app-ca', ownCa],
  ['svid', () => svidOf(HOUR)],
];
