import { type ChildProcess, spawn } from 'node:child_process';
import { once } from 'node:events';
import { mkdtempSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { fileURLToPath } from 'node:url';
import { firstAnswer, FIXTURE, recordedConfig } from '../recorded-agent.js';

export interface Server {
  readonly pid: number;
  readonly socket: string;
}

const CHECKOUT = fileURLToPath(new URL('../../../', import.meta.url));
const BASELINE = fileURLToPath(new URL('baseline-server.js', import.meta.url));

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
    const entry = join(checkout, 'dist/src/bin/dstack.js');
    const pid = await this.#start([entry, 'simulator', '--fixture', FIXTURE, '--listen', folder]);
    return { pid, socket: join(folder, 'dstack.sock') };
  }

  /** `dstack agent` on recorded evidence, started by systemd's own tool at the first connection to its socket. */
  async activatedAgent(): Promise<Server> {
    const folder = mkdtempSync(join(this.#directory, 'activated-'));
    const [config, socket] = [join(folder, 'agent.json'), join(folder, 'dstack.sock')];
    writeFileSync(config, JSON.stringify(recordedConfig(folder)));
    const agent = [process.execPath, join(CHECKOUT, 'dist/src/bin/dstack.js'), 'agent', '-c', config];
    const child = spawn('systemd-socket-activate', ['--listen', socket, ...agent], { stdio: 'ignore' });
    this.#children.push(child);
    await once(child, 'spawn');
    await firstAnswer(child, socket);
    return { pid: child.pid ?? -1, socket };
  }

  async baseline(kind: 'http2' | 'grpc-js'): Promise<Server> {
    const socket = join(this.#directory, `${kind}.sock`);
    return { pid: await this.#start([BASELINE, kind, socket]), socket };
  }

  /** @returns the process id */
  mtls(port: number, keyDirectory: string): Promise<number> {
    return this.#start([BASELINE, 'mtls', String(port), keyDirectory]);
  }

  stop(): void {
    for (const child of this.#children.splice(0)) child.kill('SIGKILL');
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
