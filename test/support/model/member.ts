// A replica of the model: the policy file that it has been given, and what it has answered.
import { readdirSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import { vi } from 'vitest';
import { createAttestationVerifier } from '../../../src/attestation/evidence/attestation-verifier.ts';
import { VerifierCache } from '../../../src/attestation/evidence/verifier-cache.ts';
import { aggregatedMeasurement } from '../../../src/attestation/wire/aggregated-measurement.ts';
import { encodeAttestation } from '../../../src/attestation/wire/decode.ts';
import { SYSTEM_TIMING } from '../../../src/lib/async/timing.ts';
import { hex } from '../../../src/lib/encoding/hex.ts';
import * as pool from '../../../src/verifier/pool/threaded-verifier.ts';
import { IMAGE, testApp } from '../development-kms.ts';
import { type AdminAnswer, callAdmin } from '../kms/admin-client.ts';
import { Replica } from '../kms/replica.ts';
import { appIdOf, Machine } from './machine.ts';

export const ADMIN_TOKEN = 'token-of-the-modelled-replicas';
export const versionOf = (app: string, serial = 0): string => hex(testApp(`${app} ${serial}`).composeHash);

const { evidence } = new Machine('kms', versionOf('kms'), { name: 'local-sgx', id: '11'.repeat(32) });
const MEASUREMENT = hex(aggregatedMeasurement(encodeAttestation(await evidence.attest(new Uint8Array(64)))));

const cache = new VerifierCache();

/** Until the test ends, replicas run their verifier on this thread. A thread for each start would cost more than its calls. */
export function verifyWithoutThreads(): void {
  vi.spyOn(pool, 'createThreadedVerifier')
    .mockClear()
    .mockImplementation((options) =>
      Object.assign(createAttestationVerifier({ ...options, cache }), { start() {}, async close() {} }),
    );
}

export interface Entry {
  readonly composeHashes: readonly string[];
  readonly currentAppEpoch: number;
  readonly insecureKeysWithoutProof?: boolean;
  readonly rootEpoch?: number | undefined;
  readonly leak?: { readonly appEpoch: number; readonly composeHashes: readonly string[] };
}

/** One version of the policy file. */
export interface Policy {
  readonly roots: readonly Readonly<Record<'caPubkey' | 'k256Pubkey', string>>[];
  readonly rootEpoch: number;
  /** By name. */
  readonly apps: Readonly<Record<string, Entry>>;
}

export const oldestRoot = ({ rootEpoch, apps }: Policy): number =>
  Math.min(rootEpoch, ...Object.values(apps).map((entry) => entry.rootEpoch ?? rootEpoch));

/** The lowest epochs that a replica may serve as the current root, as the oldest in use, and as the current app epoch. */
export type Floor = Record<'root' | 'oldest' | 'app', number>;

export class Member extends Replica {
  readonly adminPort: number;
  rules!: Policy;
  /** By `<root epoch>/<app epoch>`. */
  readonly keys = new Map<string, string>();
  floor: Floor = { root: 0, oldest: 0, app: 0 };
  readonly released = { GetKey: 0, CreateBackup: 0 };
  /** Whether it gave a key when it was last asked. */
  answers = false;
  /** Rises with everything that can change its answers. */
  changes = 0;

  constructor([port, adminPort]: readonly [number, number], core: object, clock: () => number) {
    const timing = { ...SYSTEM_TIMING, sleep: () => Promise.reject(new Error('it waits for its policy')) };
    // The fleet removes it: a long run must not keep thousands until the test ends.
    super({ port, overrides: { clock, evidence, timing }, endsWith: [] });
    const admin = { socket: this.path('admin.sock'), enabled: true, port: adminPort, tls: {}, auth_token: ADMIN_TOKEN };
    // The replicas fetch roots unattended, and the thief need not wait for a window.
    this.core = { ...core, handover: 'insecure-always', admin, onboard: { address: '127.0.0.1', port } };
    this.adminPort = adminPort;
  }

  publish(policy: Policy): void {
    const apps = Object.entries(policy.apps).map(([app, entry]) => [appIdOf(app), { ...entry, allowAnyDevice: true }]);
    this.policy = JSON.stringify({
      osImages: [hex(IMAGE)],
      kms: { mrAggregated: [MEASUREMENT], allowAnyDevice: true },
      ...('gateway' in policy.apps ? { gatewayAppId: appIdOf('gateway') } : {}),
      apps: Object.fromEntries(apps) as object,
      rootEpochs: policy.roots,
      currentRootEpoch: policy.rootEpoch,
    });
    this.rules = policy;
    this.changes++;
  }

  /** A KMS may refuse to start. One that would wait for its policy counts as down. */
  async tryToStart(): Promise<void> {
    this.changes++;
    await this.start().catch(() => undefined);
  }

  admin(method: string, message: object = {}): Promise<AdminAnswer> {
    if (method !== 'ListRootEpochs' && method !== 'CheckAppEpoch') this.changes++;
    return callAdmin(this.path('admin.sock'), method, message);
  }

  /** How many releases of a method the audit logs of all epochs have, for `app` if one is given. */
  recorded(method: string, app?: string): number {
    const [audit, id] = [join(this.workspace.keys, 'audit'), app === undefined ? '' : appIdOf(app)];
    return readdirSync(audit, { recursive: true, encoding: 'utf8' })
      .filter((name) => name.endsWith('.jsonl'))
      .map((name) => readFileSync(join(audit, name)))
      .flatMap((bytes) => bytes.toString('latin1', 0, bytes.lastIndexOf('}')).split('\n'))
      .filter((line) => line.includes(`"release":"${method}"`) && line.includes(id)).length;
  }
}
