import { type ChildProcess, spawn } from 'node:child_process';
import { once } from 'node:events';
import { closeSync, existsSync, mkdtempSync, openSync, readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { setTimeout as delay } from 'node:timers/promises';
import type { SecureContext } from 'node:tls';
import { fileURLToPath } from 'node:url';
import type { System } from '../../src/cli/dev/bring-up.ts';
import { type DstackProcess, supervise } from '../../src/cli/dev/child.ts';
import { tlsClient, unixClient } from '../../src/cli/dev/http.ts';
import { answered } from '../../src/cli/dev/responses.ts';
import type { Workspace } from '../../src/cli/dev/workspace.ts';
import { firstAnswer, FIXTURE, recordedConfig } from '../recorded-agent.ts';
import { appContext } from './loads.ts';

export interface Server {
  readonly pid: number;
  readonly socket: string;
}

export interface Kms {
  readonly pid: number;
  readonly url: string;
  /** An application that may have its keys. */
  readonly client: SecureContext;
}

export const CHECKOUT = fileURLToPath(new URL('../../../', import.meta.url));
const BASELINE = fileURLToPath(new URL('baseline-server.js', import.meta.url));
/** The command of a checkout, as its users start it. */
const DSTACK = 'bin/dstack.mjs';
const STOP_MS = 10_000;

/** The server processes of one comparison. */
export class Servers {
  readonly #directory: string;
  readonly #children: ChildProcess[] = [];

  constructor(directory: string) {
    // Empty, because the simulator reads a dstack.toml in its working directory.
    this.#directory = mkdtempSync(join(directory, 'rpc-'));
    process.once('exit', () => this.stop());
  }

  /** `dstack simulator` of a built checkout. */
  async agent(checkout = CHECKOUT): Promise<Server> {
    const folder = mkdtempSync(join(this.#directory, 'agent-'));
    const entry = join(checkout, DSTACK);
    const pid = await this.#start([entry, 'simulator', '--fixture', FIXTURE, '--listen', folder]);
    return { pid, socket: join(folder, 'dstack.sock') };
  }

  /** `dstack kms` of a built checkout, on the files that `dstack dev` of the same checkout has written. */
  async kms(checkout: string): Promise<Kms> {
    const folder = join(mkdtempSync(join(this.#directory, 'kms-')), 'dev');
    const described = join(folder, 'system.json');
    const dev = this.dstack(checkout, ['dev', '--dir', folder, '--kms-port', '0', '--agent-port', '0']);
    while (!existsSync(described)) await Promise.race([delay(50), dev.failed]);
    await dev.stop(STOP_MS);
    return this.kmsOf(JSON.parse(readFileSync(described, 'utf8')) as System, checkout);
  }

  /** `dstack kms` on the files of a development system that has stopped. */
  async kmsOf(system: System, checkout: string): Promise<Kms> {
    const kms = this.dstack(checkout, ['kms', '--config', join(system.directory, 'kms.toml')]);
    const client = tlsClient(system.kmsUrl, system.kmsCa, null);
    await answered(kms, () => client.get('/prpc/GetMeta')).finally(() => client.close());
    return { pid: kms.pid, url: system.kmsUrl, client: appContext(system) };
  }

  /** `dstack agent` of a development system whose KMS runs. */
  async agentOf({ paths }: Workspace, checkout: string): Promise<Server> {
    const agent = this.dstack(checkout, ['agent', '--config', paths.agentConfig]);
    const client = unixClient(paths.agentSocket);
    await answered(agent, () => client.post('/Info', {})).finally(() => client.close());
    return { pid: agent.pid, socket: paths.agentSocket };
  }

  /** Any command of a built checkout. */
  dstack(checkout: string, args: readonly string[]): DstackProcess {
    return this.program(process.execPath, [join(checkout, DSTACK), ...args]);
  }

  /** `dstack agent` on recorded evidence, started by systemd's own tool at the first connection to its socket. */
  async activatedAgent(checkout: string): Promise<Server> {
    const folder = mkdtempSync(join(this.#directory, 'activated-'));
    const [config, socket] = [join(folder, 'agent.json'), join(folder, 'dstack.sock')];
    writeFileSync(config, JSON.stringify(recordedConfig(folder)));
    const agent = [process.execPath, join(checkout, DSTACK), 'agent', '-c', config];
    const child = spawn('systemd-socket-activate', ['--listen', socket, ...agent], { stdio: 'ignore' });
    this.#children.push(child);
    await once(child, 'spawn');
    await firstAnswer(child, socket);
    return { pid: child.pid ?? -1, socket };
  }

  /** A Connect server whose `GetKey` answers a constant. */
  async bareConnect(): Promise<Server> {
    const socket = join(this.#directory, 'connect.sock');
    return { pid: await this.#start([BASELINE, 'connect', socket]), socket };
  }

  /** @returns the process id */
  mtls(port: number, keyDirectory: string): Promise<number> {
    return this.#start([BASELINE, 'mtls', String(port), keyDirectory]);
  }

  /** An HTTPS server that asks for no certificate. */
  async idleHttps(port: number, keyDirectory: string): Promise<void> {
    await this.#start([BASELINE, 'https', String(port), keyDirectory]);
  }

  stop(): void {
    for (const child of this.#children.splice(0)) child.kill('SIGKILL');
  }

  /** The log goes to a file, because reading it from a pipe would take this process's time from the load. */
  program(path: string, args: readonly string[], env = process.env): DstackProcess {
    const file = join(mkdtempSync(join(this.#directory, 'log-')), 'log');
    const log = openSync(file, 'w');
    const child = spawn(path, args, { cwd: this.#directory, env, stdio: ['ignore', log, log] });
    closeSync(log);
    this.#children.push(child);
    const supervised = supervise(args.join(' '), child);
    const failed = supervised.failed.catch((error: Error) => {
      throw new Error(`${error.message}\n${readFileSync(file, 'utf8').slice(-2000)}`);
    });
    failed.catch(() => undefined);
    return { ...supervised, failed };
  }

  /** Each of the servers prints a line once it listens. */
  #start(args: readonly string[]): Promise<number> {
    const child = spawn(process.execPath, args, { cwd: this.#directory });
    this.#children.push(child);
    let log = '';
    child.stderr.on('data', (chunk: Buffer) => (log = `${log}${chunk}`.slice(-2000)));
    return new Promise((resolve, reject) => {
      child.stdout.on('data', () => resolve(child.pid ?? -1));
      child.once('close', () => reject(new Error(`${args.join(' ')} did not start\n${log}`)));
    });
  }
}
