// The policy service of one fleet, its file, and the workstation's file.
import { X509Certificate } from 'node:crypto';
import { closeSync, openSync, readFileSync, renameSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { isDeepStrictEqual } from 'node:util';
import type { PostgresServer } from '../../../../bench/postgres-server.ts';
import { type PolicyService, startPolicyService } from '../../../../src/policy-service/policy-service.ts';
import { isJsonObject } from '../../../../src/lib/encoding/json-fields.ts';
import { certificatePem } from '../../../../src/lib/x509/pem.ts';
import { certificate, testKey } from '../../mini-ca.ts';
import { LOOPBACK } from './network.ts';
import type { Kind } from './site.ts';

/**
 * `policy` in fleet.toml names the served file, names a copy of it, or is absent. Those files have no revisions.
 * The other two are numbered: a served file that a team shares, and PostgreSQL.
 */
export type PolicyKind = 'served' | 'copy' | 'foreign' | 'shared' | 'database';

export interface Policy {
  readonly revision?: number;
  readonly kms?: { readonly mrAggregated?: readonly string[] };
  readonly rootEpochs?: readonly { readonly caPubkey: string; readonly k256Pubkey: string }[];
  readonly currentRootEpoch?: number;
  readonly apps?: Record<string, { readonly composeHashes?: readonly string[] }>;
}

/** The application whose entry is written by hand, with a mistake. */
export const HAND_MADE = 'c3'.repeat(20);

export const readPolicy = (path: string): Policy => JSON.parse(readFileSync(path, 'utf8'));

export function writePolicy(path: string, policy: unknown): void {
  writeFileSync(`${path}.new`, `${JSON.stringify(policy, null, 2)}\n`);
  renameSync(`${path}.new`, path);
}

const DAY_MS = 86_400_000;
const LOOPBACK_NAME = { oid: '2.5.29.17', value: Buffer.from('300687047f000001', 'hex') };

function certificateFor(days: number): string {
  const [subject, notAfter] = [`policy for ${days} days`, Math.floor((Date.now() + days * DAY_MS) / 1000)];
  return certificatePem(certificate({ subject, key: testKey('policy'), notAfter, extensions: [LOOPBACK_NAME] }).der);
}

const CERTIFICATES = { lasting: certificateFor(90), ending: certificateFor(2) };

export class Policies {
  readonly kind: PolicyKind;
  /** A path, or the URL of the database. */
  readonly served: string;
  /** It is `served`, unless the kind is `copy`. */
  readonly own: string;
  /** The last version from which both files descend. A person knows it from memory or from git. */
  readonly #common: string;
  readonly database: PostgresServer | undefined;
  readonly #port: number;
  readonly #tls: Readonly<Record<'cert' | 'key' | 'trusted', string>> | undefined;
  #service: PolicyService | null = null;
  /** The descriptor that stands in for a mount of the served file alone. */
  #mount: number | null = null;

  constructor(
    { policy: kind, hasTls }: Kind,
    workstation: string,
    elsewhere: string,
    port: number,
    database?: PostgresServer,
  ) {
    this.kind = kind;
    this.database = database;
    this.served = database?.url() ?? join(kind === 'served' ? workstation : elsewhere, 'policy.json');
    this.own = kind === 'copy' ? join(workstation, 'policy.json') : this.served;
    this.#common = join(elsewhere, 'common.json');
    this.#port = port;
    // The commands number an empty policy.
    if (kind === 'shared') writePolicy(this.served, {});
    else if (kind !== 'database') for (const path of this.all) writePolicy(path, { kms: {}, chainId: 1 });
    if (!hasTls) return;
    const pem = (name: string): string => join(elsewhere, `policy-${name}.pem`);
    this.#tls = { cert: pem('cert'), key: pem('key'), trusted: pem('trusted') };
    writeFileSync(this.#tls.key, testKey('policy').export({ type: 'pkcs8', format: 'pem' }));
    writeFileSync(this.#tls.trusted, Object.values(CERTIFICATES).join(''));
    this.useCertificate('lasting');
  }

  get url(): string {
    return `${this.#tls ? 'https' : 'http'}://${LOOPBACK}:${this.#port}`;
  }

  /** The variables with which a KMS trusts the service. */
  get trust(): Readonly<Record<string, string>> {
    return this.#tls ? { NODE_EXTRA_CA_CERTS: this.#tls.trusted } : {};
  }

  get certificateEndsSoon(): boolean {
    const end = this.#tls && new X509Certificate(readFileSync(this.#tls.cert)).validToDate.getTime();
    return end !== undefined && end < Date.now() + 7 * DAY_MS;
  }

  get isMountedAlone(): boolean {
    return this.#mount !== null;
  }

  /** The files that get an edit which is made everywhere. */
  get all(): readonly string[] {
    return this.kind === 'copy' ? [this.served, this.own, this.#common] : [this.own];
  }

  get inForce(): Policy {
    const newest = this.database?.sql('SELECT document FROM dstack_policy ORDER BY revision DESC LIMIT 1');
    return newest === undefined ? readPolicy(this.served) : JSON.parse(newest);
  }

  get named(): Policy {
    return this.own === this.served ? this.inForce : readPolicy(this.own);
  }

  get differ(): boolean {
    return !isDeepStrictEqual(this.named, this.inForce);
  }

  get isRunning(): boolean {
    return this.#service !== null;
  }

  async start(): Promise<void> {
    const policy = this.#mount === null ? this.served : `/proc/self/fd/${this.#mount}`;
    this.#service ??= await startPolicyService({ policy, host: LOOPBACK, port: this.#port, tls: this.#tls });
  }

  async stop(): Promise<void> {
    await this.#service?.stop();
    this.#service = null;
    if (this.#mount !== null) closeSync(this.#mount);
    this.#mount = null;
  }

  /** Starts the service again. An open file, like one that is mounted alone, stays when another takes its name. */
  async mount(what: 'file' | 'folder'): Promise<void> {
    await this.stop();
    if (what === 'file') this.#mount = openSync(this.served, 'r');
    await this.start();
  }

  /** Returns false for a service without TLS. */
  useCertificate(which: keyof typeof CERTIFICATES): boolean {
    if (this.#tls === undefined) return false;
    writeFileSync(this.#tls.cert, CERTIFICATES[which]);
    this.#service?.reload();
    return true;
  }

  /** Puts the workstation's file in force. */
  deliver(): void {
    if (this.kind !== 'copy') return;
    const policy = readPolicy(this.own);
    for (const path of this.all) writePolicy(path, policy);
  }

  merge(): void {
    if (this.kind !== 'copy') return;
    writePolicy(this.own, merged(readPolicy(this.#common), readPolicy(this.own), this.inForce));
    this.deliver();
  }

  /** @returns a function that takes the store back to this moment */
  snapshot(): () => void {
    const { database } = this;
    const dump = database?.dump();
    if (database && dump) return () => void database.sql(dump);
    const content = readFileSync(this.served);
    return () => writeFileSync(this.served, content);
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
