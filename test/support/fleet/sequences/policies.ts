// The policy service of one fleet, its file, and the workstation's file.
import { readFileSync, renameSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { isDeepStrictEqual } from 'node:util';
import { type PolicyService, startPolicyService } from '../../../../src/app/policy/policy-service.js';
import { isJsonObject } from '../../../../src/lib/encoding/json-fields.js';
import { LOOPBACK } from './network.js';

/** `policy` in fleet.toml names the served file, names a copy of it, or is absent. */
export type PolicyKind = 'served' | 'copy' | 'foreign';

export interface Policy {
  readonly kms?: { readonly mrAggregated?: readonly string[] };
  readonly rootEpochs?: readonly { readonly caPubkey: string; readonly k256Pubkey: string }[];
  readonly currentRootEpoch?: number;
  readonly apps?: Record<string, { readonly composeHashes?: readonly string[] }>;
}

export const readPolicy = (path: string): Policy => JSON.parse(readFileSync(path, 'utf8'));

export function writePolicy(path: string, policy: unknown): void {
  writeFileSync(`${path}.new`, `${JSON.stringify(policy, null, 2)}\n`);
  renameSync(`${path}.new`, path);
}

export class Policies {
  readonly kind: PolicyKind;
  readonly served: string;
  /** It is the served file, unless the kind is `copy`. */
  readonly own: string;
  /** The last version from which both files descend. A person knows it from memory or from git. */
  readonly #common: string;
  readonly #port: number;
  #service: PolicyService | null = null;

  constructor(kind: PolicyKind, workstation: string, elsewhere: string, port: number) {
    this.kind = kind;
    this.served = join(kind === 'served' ? workstation : elsewhere, 'policy.json');
    this.own = kind === 'copy' ? join(workstation, 'policy.json') : this.served;
    this.#common = join(elsewhere, 'common.json');
    this.#port = port;
    for (const path of this.all) writePolicy(path, {});
  }

  get url(): string {
    return `http://${LOOPBACK}:${this.#port}`;
  }

  /** The files that get an edit which is made everywhere. */
  get all(): readonly string[] {
    return this.kind === 'copy' ? [this.served, this.own, this.#common] : [this.served];
  }

  get inForce(): Policy {
    return readPolicy(this.served);
  }

  get differ(): boolean {
    return !isDeepStrictEqual(readPolicy(this.own), this.inForce);
  }

  get isRunning(): boolean {
    return this.#service !== null;
  }

  async start(): Promise<void> {
    this.#service ??= await startPolicyService({ policy: this.served, host: LOOPBACK, port: this.#port });
  }

  async stop(): Promise<void> {
    await this.#service?.stop();
    this.#service = null;
  }

  /** Puts the workstation's file in force, without a look at the other. */
  deliver(): void {
    const policy = readPolicy(this.own);
    for (const path of this.all) writePolicy(path, policy);
  }

  merge(): void {
    if (this.kind !== 'copy') return;
    writePolicy(this.own, merged(readPolicy(this.#common), readPolicy(this.own), this.inForce));
    this.deliver();
  }

  /** Gives the workstation an earlier version of the file. */
  putBack(policy: Policy): void {
    for (const path of [this.own, this.#common]) writePolicy(path, policy);
  }
}

/** Repeats in `own` the edits that lead from `common` to `served`. */
function merged(common: unknown, own: unknown, served: unknown): unknown {
  if (isDeepStrictEqual(common, served)) return own;
  if (isDeepStrictEqual(common, own)) return served;
  if (Array.isArray(own) && Array.isArray(served)) {
    const has = (list: unknown, item: unknown): boolean =>
      Array.isArray(list) && list.some((one) => isDeepStrictEqual(one, item));
    const kept = served.filter((item) => has(own, item) || !has(common, item));
    return [...kept, ...own.filter((item) => !has(served, item) && !has(common, item))];
  }
  if (!isJsonObject(own) || !isJsonObject(served)) return served;
  const before = isJsonObject(common) ? common : {};
  return Object.fromEntries(
    Object.keys({ ...own, ...served }).map((key) => [key, merged(before[key], own[key], served[key])]),
  );
}
