// `dstack kms` as a process of a site, and what its callers and its operator see.
import type { ChildProcess } from 'node:child_process';
import { cpSync } from 'node:fs';
import { basename } from 'node:path';
import { expect } from 'vitest';
import { mergeDocuments } from '../../../src/lib/config/merge.ts';
import { DSTACK } from '../kms-process.ts';
import { type ClientIdentity, TlsClient } from '../tls-client.ts';
import type { Disk } from './disk.ts';
import type { LogReader } from './log-reader.ts';
import { callers, origin, SERVICE_NAMES } from './origin.ts';
import { environment, inTurn, NOWHERE, ServiceLog } from './service-process.ts';
import type { Site } from './site.ts';
import { eventually, pacedSecond } from './waiting.ts';

export interface KmsOptions {
  /** Merged into `core`. Without it, the policy, collateral and known images are files. */
  readonly core?: Record<string, unknown>;
  readonly env?: NodeJS.ProcessEnv;
  readonly disk?: Disk;
  /** Where the root keys are put, if not in the site's folder. */
  readonly keys?: string;
  readonly logReader?: LogReader;
  /** Name of a file on `disk` that is standard error. */
  readonly logFile?: string;
}

/** The tests' services have names, and no pinned CA. */
export const askingPolicyAt = (url: string): Record<string, unknown> => ({
  auth_api: { type: 'webhook', webhook: { url }, insecure_allow_http: true, insecure_allow_public_cas: true },
});

export class Kms {
  readonly port: number;
  readonly process: ChildProcess;
  readonly log: ServiceLog;
  /** Keys that callers have got. */
  served = 0;
  readonly #usual: ClientIdentity;

  private constructor(port: number, child: ChildProcess, log: ServiceLog, usual: ClientIdentity) {
    [this.port, this.process, this.log, this.#usual] = [port, child, log, usual];
  }

  /** Resolves when it has served a key. */
  static async start(site: Site, options: KmsOptions = {}): Promise<Kms> {
    const kms = await Kms.launch(site, options);
    await kms.recovers();
    return kms;
  }

  /** Resolves when it listens. */
  static async launch(site: Site, options: KmsOptions = {}): Promise<Kms> {
    const { core = {}, disk, keys = site.path('keys'), logReader, logFile } = options;
    const { workspace } = await origin();
    cpSync(workspace.keys, keys, { recursive: true, filter: (path) => basename(path) !== 'audit' });
    const port = 10_000 + site.number;
    const own = {
      cert_dir: site.path('keys'),
      admin: { socket: site.path('admin.sock') },
      image: { cache_dir: site.path('images') },
      attestation: { urls: { pccs: NOWHERE, amd_kds: NOWHERE } },
    };
    const config = {
      rpc: { address: '127.0.0.1', port, alt_names: SERVICE_NAMES },
      core: mergeDocuments(mergeDocuments(workspace.core, own), core),
    };
    const command = [...DSTACK, 'kms', '--config', site.write('config.json', JSON.stringify(config))];
    const [env, { usual }] = [await environment(options.env), await callers()];
    return inTurn(async () => {
      const stderr = logReader?.writer ?? 'pipe';
      const child =
        (await disk?.run(command, env, logFile)) ?? site.run(command, { env, stdio: ['ignore', 'ignore', stderr] });
      const source = logFile === undefined ? logReader : disk?.file(logFile);
      const log = source === undefined ? ServiceLog.of(child) : new ServiceLog(source);
      site.logs.push(log);
      await eventually(() => expect(log.text).toContain('"msg":"serving '));
      return new Kms(port, child, log, usual);
    });
  }

  /** Asks for a key on a new connection. @returns `key`, or the refusal as `code: text` */
  async ask(caller = this.#usual): Promise<string> {
    const client = new TlsClient(this.port, caller);
    try {
      const { key, code, error } = (await client.call('GetKey', { name: 'a' })).json();
      if (typeof key !== 'string') return `${String(code)}: ${String(error)}`;
      this.served++;
      return 'key';
    } catch (error) {
      return `no response: ${String(error)}`;
    } finally {
      client.close();
    }
  }

  /** Asks once a second, without waiting for the responses in between. */
  async askSteadily(seconds: number): Promise<readonly string[]> {
    const outcomes = [];
    while (outcomes.length < seconds) {
      outcomes.push(this.ask());
      await pacedSecond();
    }
    return Promise.all(outcomes);
  }

  /** The checks of `/ready` that fail. */
  async failedChecks(): Promise<readonly string[]> {
    const client = new TlsClient(this.port);
    const response = await client.get('/ready').finally(() => client.close());
    const checks = response.json()['checks'] as { name: string; status: string }[];
    const failed = checks.filter(({ status }) => status === 'failed').map(({ name }) => name);
    expect(response.status).toBe(failed.length === 0 ? 200 : 503);
    return failed;
  }

  /** Asserts that steady callers get every key for that long, and that the KMS is ready afterwards. */
  async servesEveryKey(seconds: number): Promise<void> {
    expect(await this.askSteadily(seconds)).toEqual(Array.from({ length: seconds }, () => 'key'));
    await eventually(async () => expect(await this.failedChecks()).toEqual([]), 30);
  }

  /** Asserts that each caller is refused with this code, and that the log gives each refusal this cause. */
  async refuses(code: string, cause: RegExp, machines = [this.#usual, this.#usual]): Promise<void> {
    const calls = (): string[] => this.log.complaints.filter((line) => line.startsWith('call '));
    const before = calls().length;
    const outcomes = await Promise.all(machines.map((caller) => this.ask(caller)));
    expect(outcomes).toEqual(machines.map(() => expect.stringMatching(`^${code}: `) as string));
    await eventually(() => expect(calls().length).toBeGreaterThanOrEqual(before + machines.length));
    for (const line of calls().slice(before)) expect(line).toMatch(cause);
  }

  /** Asserts that `/ready` comes to fail for this check alone. */
  async isUnreadyFor(check: string): Promise<void> {
    await eventually(async () => expect(await this.failedChecks()).toEqual([check]));
  }

  /** Asserts that the caller comes to get its key, and the KMS to be ready. */
  async recovers(caller = this.#usual): Promise<void> {
    await eventually(async () => expect(await this.ask(caller)).toBe('key'));
    await eventually(async () => expect(await this.failedChecks()).toEqual([]));
  }
}
