// One real KMS of the model-based test, with the things that an operator or an accident can do to it.
import { cpSync, lstatSync, readdirSync, readFileSync, renameSync, rmSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { createKmsApp, type KmsApp } from '../../../src/app/kms/kms.js';
import { encodeAttestation } from '../../../src/attestation/wire/decode.js';
import { parseKmsConfig } from '../../../src/kms/config/kms-config.js';
import { hex } from '../../../src/lib/encoding/hex.js';
import { aggregatedMeasurement } from '../../../src/attestation/wire/aggregated-measurement.js';
import { SYSTEM_TIMING } from '../../../src/lib/async/timing.js';
import { createWorkspace, IMAGE, machineOf, testApp } from '../development-kms.js';
import { type AdminAnswer, callAdmin } from '../kms/admin-client.js';
import { post } from '../kms/onboard-client.js';

export const APP = testApp('modelled');
const MACHINE = machineOf(testApp('kms'));
const MEASUREMENT = hex(aggregatedMeasurement(encodeAttestation(await MACHINE.attest(new Uint8Array(64)))));

export interface Root {
  readonly caPubkey: string;
  readonly k256Pubkey: string;
}

/** One version of the policy file. */
export interface Policy {
  readonly roots: readonly Root[];
  readonly rootEpoch: number;
  readonly appEpoch: number;
}

export class Replica {
  readonly workspace = createWorkspace();
  readonly port: number;
  readonly url: string;
  policy!: Policy;
  readonly #core: object;
  readonly #clock: () => number;
  #app: KmsApp | null = null;

  constructor(port: number, core: object, clock: () => number, policy: Policy) {
    this.port = port;
    this.url = `https://localhost:${port}`;
    this.#core = core;
    this.#clock = clock;
    this.publish(policy);
  }

  get isServing(): boolean {
    return this.#app?.life === 'serving';
  }

  publish(policy: Policy): void {
    const { policyFile } = this.workspace;
    const entry = { composeHashes: [hex(APP.composeHash)], allowAnyDevice: true, currentAppEpoch: policy.appEpoch };
    const file = {
      osImages: [hex(IMAGE)],
      kms: { mrAggregated: [MEASUREMENT], allowAnyDevice: true },
      apps: { [hex(APP.appId)]: entry },
      rootEpochs: policy.roots,
      currentRootEpoch: policy.rootEpoch,
    };
    writeFileSync(`${policyFile}.new`, JSON.stringify(file));
    renameSync(`${policyFile}.new`, policyFile);
    this.policy = policy;
  }

  /** A KMS may refuse to start. One that would wait for its policy counts as down. */
  async start(): Promise<void> {
    const place = { address: '127.0.0.1', port: this.port };
    const config = parseKmsConfig(
      { rpc: place, core: { ...this.workspace.core, ...this.#core, onboard: place } },
      'model',
    );
    const timing = { ...SYSTEM_TIMING, sleep: () => Promise.reject(new Error('it waits for its policy')) };
    const app = createKmsApp(config, { clock: this.#clock, evidence: MACHINE, timing });
    this.#app = await app.start().then(
      () => app,
      () => null,
    );
  }

  async stop(): Promise<void> {
    await this.#app?.stop(0);
    this.#app = null;
  }

  /** As SIGKILL: the disk stays as it is at this instant, whatever is being written. */
  async kill(): Promise<void> {
    const { keys } = this.workspace;
    const copy = `${keys}.killed`;
    const filter = (path: string): boolean => lstatSync(path, { throwIfNoEntry: false })?.isSocket() === false;
    // A rename that was handed to the kernel may still move a file away. Then the instant is the one after it.
    for (let isWhole = false; !isWhole;) {
      const before = listing(keys);
      rmSync(copy, { recursive: true, force: true });
      try {
        cpSync(keys, copy, { recursive: true, filter });
        isWhole = listing(keys) === before;
      } catch (error) {
        if ((error as NodeJS.ErrnoException).code !== 'ENOENT') throw error;
      }
    }
    await this.stop();
    rmSync(keys, { recursive: true });
    renameSync(copy, keys);
  }

  /** Ends Onboard. False if the KMS then fails to start. */
  async finish(): Promise<boolean> {
    await post(this.port, 'Finish', {});
    while (this.#app?.life === 'onboarding') await new Promise((resolve) => setTimeout(resolve, 5));
    return this.isServing;
  }

  admin(method: string, message: object = {}): Promise<AdminAnswer> {
    return callAdmin(join(this.workspace.directory, 'admin.sock'), method, message);
  }

  /** How often a text occurs in the audit logs of all epochs. */
  recorded(text: string): number {
    const audit = join(this.workspace.keys, 'audit');
    const files = readdirSync(audit, { recursive: true, encoding: 'utf8' }).filter((name) => name.endsWith('.jsonl'));
    return files.reduce((sum, name) => sum + readFileSync(join(audit, name), 'latin1').split(text).length - 1, 0);
  }

  async remove(): Promise<void> {
    await this.stop();
    rmSync(this.workspace.directory, { recursive: true, force: true });
  }
}

const listing = (folder: string): string => readdirSync(folder, { recursive: true }).join();
