// The services of examples/site as plain processes, beside a CA. They run in namespaces of their own, which have no
// way out, so Caddy can reach no public CA.
import { type ChildProcess, type ChildProcessWithoutNullStreams, execFileSync, spawn } from 'node:child_process';
import { once } from 'node:events';
import { mkdirSync, readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { onTestFailed, onTestFinished } from 'vitest';
import { parse } from 'yaml';

export const SITE_NAME = 'app.example.com';
export const CA = 'https://127.0.0.1:14000';
/** Caddy renews a certificate after two thirds of this. */
const LIFE_SECONDS = 21;

export interface Service {
  readonly command: readonly string[];
  readonly environment?: Readonly<Record<string, string>>;
  readonly volumes?: readonly string[];
  readonly ports?: readonly string[];
  readonly networks: { readonly default: { readonly ipv4_address: string } };
}

export const servicesOf = (file: string): Record<'caddy' | 'attestation' | 'app', Service> =>
  parse(
    readFileSync(file, 'utf8').replaceAll('$$', () => '$'),
    { merge: true },
  ).services;

export class SiteNetwork {
  readonly #folder: string;
  #enter: readonly string[] = [];
  #log = '';

  /** @param folder stands for the root of the containers */
  constructor(folder: string) {
    this.#folder = folder;
    for (const name of ['versions', 'account', 'tmp', 'dstack']) mkdirSync(this.at(name));
    onTestFailed(() => void process.stderr.write(this.#log));
  }

  at(path: string): string {
    return join(this.#folder, path);
  }

  /** Put before a command of a shell, to run it in the namespaces. It trusts the CA's root. */
  get prefix(): string {
    return `${this.#enter.join(' ')} env -C "$PWD" CURL_CA_BUNDLE=${this.at('root.pem')}`;
  }

  async open(addresses: readonly string[]): Promise<void> {
    writeFileSync(this.at('hosts'), `127.0.0.1 localhost ${SITE_NAME}\n`);
    const script = `PATH=$PATH:/usr/sbin; mount --bind "$0" /etc/hosts; ip link set lo up
      for address; do ip address add "$address" dev lo; done; echo; exec cat`;
    const holder = this.start(['unshare', '-rnm', 'sh', '-ec', script, this.at('hosts'), ...addresses]);
    await Promise.race([once(holder.stdout, 'data'), once(holder, 'exit')]);
    if (holder.exitCode !== null) throw new Error(`no namespaces: ${this.#log}`);
    this.#enter = ['nsenter', `--target=${holder.pid}`, '--user', '--net', '--mount', '--preserve-credentials'];
    this.#startCa();
  }

  #startCa(): void {
    const [certificate, privateKey] = [this.at('pebble.pem'), this.at('pebble.key')];
    const request = 'req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -subj /CN=pebble';
    const names = ['-addext', 'subjectAltName=IP:127.0.0.1'];
    execFileSync('openssl', [...request.split(' '), ...names, '-out', certificate, '-keyout', privateKey], {
      stdio: 'pipe',
    });
    const pebble = {
      listenAddress: '127.0.0.1:14000',
      managementListenAddress: '127.0.0.1:15000',
      certificate,
      privateKey,
      httpPort: 80,
      tlsPort: 443,
      certificateValidityPeriod: LIFE_SECONDS,
    };
    writeFileSync(this.at('pebble.json'), JSON.stringify({ pebble }));
    this.start([
      'pebble-challtestsrv',
      '-dns01=127.0.0.1:8053',
      '-defaultIPv6=',
      '-http01=',
      '-https01=',
      '-tlsalpn01=',
    ]);
    this.start(['pebble', '-config', this.at('pebble.json'), '-dnsserver', '127.0.0.1:8053'], {
      PEBBLE_VA_NOSLEEP: '1',
      PEBBLE_WFE_NONCEREJECT: '0',
    });
    const curl = ['curl', '-sf', '--retry', '30', '--retry-delay', '1', '--retry-all-errors'];
    this.#run([...curl, 'http://127.0.0.1:8055/clear-request-history', '-d', '{"host":"a","type":"dns"}']);
    this.#run([...curl, '--cacert', certificate, '-o', this.at('root.pem'), 'https://127.0.0.1:15000/roots/0']);
  }

  #run(command: readonly string[]): void {
    const [program = '', ...words] = [...this.#enter, ...command];
    execFileSync(program, words);
  }

  start(command: readonly string[], variables: Readonly<Record<string, string>> = {}): ChildProcessWithoutNullStreams {
    const [program = '', ...words] = [...this.#enter, ...command];
    const env = { PATH: process.env['PATH'], HOME: this.at('tmp'), SSL_CERT_FILE: this.at('pebble.pem'), ...variables };
    const child = spawn(program, words, { env });
    child.stderr.on('data', (chunk: Buffer) => (this.#log += chunk.toString()));
    child.stdout.resume();
    onTestFinished(() => stop(child));
    return child;
  }

  /** Starts a service as Compose would, with its paths below this network's folder. */
  startService({ command, environment }: Service, variables: Readonly<Record<string, string>> = {}): ChildProcess {
    const moved = (text: string): string =>
      text.replaceAll(/(?<=^|[ ="])\/(?:versions|account|tmp|dstack)\b/g, (path) => this.at(path));
    const own = Object.entries(environment ?? {}).map(([name, value]) => [name, moved(value)]);
    return this.start(['env', '-C', this.at('app'), ...command.map(moved)], {
      ...Object.fromEntries(own),
      ...variables,
    });
  }
}

export async function stop(child: ChildProcess): Promise<void> {
  if (child.exitCode !== null || child.signalCode !== null) return;
  child.kill('SIGKILL');
  await once(child, 'exit');
}
