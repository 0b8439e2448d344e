// A PostgreSQL server of this machine's own installation, on loopback and in a temporary folder. The tests use it too.
import { type ChildProcess, execFileSync, spawn, spawnSync } from 'node:child_process';
import { once } from 'node:events';
import {
  appendFileSync,
  chownSync,
  existsSync,
  globSync,
  mkdtempSync,
  openSync,
  readFileSync,
  rmSync,
  writeFileSync,
} from 'node:fs';
import { tmpdir } from 'node:os';
import { delimiter, join } from 'node:path';
import { setTimeout as delay } from 'node:timers/promises';
import { sparePort } from '../src/cli/dev/free-port.ts';

/** The server refuses to run as root. */
export const SERVER_USER = process.getuid?.() === 0 ? { uid: 65_534, gid: 65_534 } : null;
const START_MS = 30_000;

/** The folder of `initdb` and the other programs, which POSTGRES_PROGRAMS can choose; undefined where PostgreSQL is not installed. */
export function postgresPrograms(): string | undefined {
  if (process.env['POSTGRES_PROGRAMS']) return process.env['POSTGRES_PROGRAMS'];
  const folders = [
    ...globSync('/usr/lib/postgresql/*/bin').toSorted().toReversed(),
    ...(process.env['PATH'] ?? '').split(delimiter),
  ];
  return folders.find((folder) => existsSync(join(folder, 'initdb')));
}

export function postgresProgram(name: string): string {
  const folder = postgresPrograms();
  if (folder === undefined) throw new Error('PostgreSQL is not installed');
  return join(folder, name);
}

export class PostgresServer {
  readonly port: number;
  /** It has the unix socket too. */
  readonly folder = mkdtempSync(join(tmpdir(), 'pg-'));
  readonly #data = join(this.folder, 'data');
  #process: ChildProcess | null = null;

  private constructor(port: number) {
    this.port = port;
    if (SERVER_USER !== null) chownSync(this.folder, SERVER_USER.uid, SERVER_USER.gid);
  }

  /** A running server with the database `policy`, which trusts every login until `configure` says otherwise. */
  static async start(): Promise<PostgresServer> {
    const server = new PostgresServer(await sparePort());
    server.#run('initdb', [
      '--pgdata',
      server.#data,
      '--username=postgres',
      '--auth=trust',
      '--encoding=UTF8',
      '--no-sync',
    ]);
    await server.resume();
    server.sql('CREATE DATABASE policy', 'postgres');
    // Every version then begins with the same grants.
    server.sql('REVOKE CREATE ON SCHEMA public FROM PUBLIC');
    return server;
  }

  /** Of the server's first process, whose children serve the sessions. */
  get pid(): number {
    return Number(this.#process?.pid);
  }

  url(user = 'postgres', database = 'policy'): string {
    return `postgresql://${user}@127.0.0.1:${this.port}/${database}`;
  }

  /** Runs `psql` as the superuser. @returns the rows, one a line */
  sql(text: string, database = 'policy', env: NodeJS.ProcessEnv = {}): string {
    const args = [
      ...this.#login(database),
      '--no-psqlrc',
      '--quiet',
      '--no-align',
      '--tuples-only',
      '--set=ON_ERROR_STOP=1',
    ];
    const options = {
      input: text,
      env: { ...process.env, ...env },
      encoding: 'utf8',
      stdio: 'pipe',
      maxBuffer: 2 ** 26,
    } as const;
    return execFileSync(postgresProgram('psql'), args, options).trim();
  }

  /** The script with which `sql` takes a database back to its present state. */
  dump(database = 'policy'): string {
    const text = execFileSync(postgresProgram('pg_dump'), [...this.#login(database), '--clean', '--if-exists'], {
      encoding: 'utf8',
    });
    return `BEGIN;\n${text}\nCOMMIT;`;
  }

  /** Writes a file that only the server can read. @returns its path */
  file(name: string, content: string): string {
    const path = join(this.folder, name);
    writeFileSync(path, content, { mode: 0o600 });
    if (SERVER_USER !== null) chownSync(path, SERVER_USER.uid, SERVER_USER.gid);
    return path;
  }

  /** Restarts the server with further settings. */
  async configure(settings: Readonly<Record<string, string>>): Promise<void> {
    await this.kill();
    for (const [name, value] of Object.entries(settings))
      appendFileSync(join(this.#data, 'postgresql.conf'), `${name} = '${value}'\n`);
    await this.resume();
  }

  /** A running standby of this server, which every commit here then waits for. */
  async synchronousStandby(): Promise<PostgresServer> {
    const standby = new PostgresServer(await sparePort());
    const source = ['--host', this.folder, '--port', String(this.port), '--username=postgres'];
    standby.#run('pg_basebackup', [
      ...source,
      '--pgdata',
      standby.#data,
      '--write-recovery-conf',
      '--checkpoint=fast',
      '--no-sync',
    ]);
    await standby.resume();
    this.sql(`ALTER SYSTEM SET synchronous_standby_names = '*'; SELECT pg_reload_conf()`);
    await this.#until(() => this.sql('SELECT sync_state FROM pg_stat_replication') === 'sync');
    return standby;
  }

  promote(): void {
    this.sql('SELECT pg_promote()');
  }

  /** Starts it on its data, unless it runs. */
  async resume(): Promise<void> {
    if (this.#process !== null) return;
    const log = openSync(join(this.folder, 'log'), 'a');
    const settings = [
      `port=${this.port}`,
      `unix_socket_directories=${this.folder}`,
      'listen_addresses=127.0.0.1',
      'fsync=off',
    ];
    const args = ['-D', this.#data, ...settings.flatMap((setting) => ['-c', setting])];
    this.#process = spawn(postgresProgram('postgres'), args, {
      ...SERVER_USER,
      cwd: this.folder,
      stdio: ['ignore', log, log],
    });
    await this.#until(() => spawnSync(postgresProgram('pg_isready'), this.#login('postgres')).status === 0);
  }

  /** Ends all its processes at once, without a shutdown. */
  async kill(): Promise<void> {
    const running = this.#process;
    this.#process = null;
    if (running === null || running.exitCode !== null) return;
    running.kill('SIGQUIT');
    await once(running, 'exit');
  }

  async remove(): Promise<void> {
    await this.kill();
    rmSync(this.folder, { recursive: true, force: true });
  }

  #login(database: string): string[] {
    return ['--host', this.folder, '--port', String(this.port), '--username=postgres', `--dbname=${database}`];
  }

  #run(name: string, args: readonly string[]): void {
    execFileSync(postgresProgram(name), args, {
      ...SERVER_USER,
      cwd: this.folder,
      env: { LC_ALL: 'C' },
      stdio: 'pipe',
    });
  }

  async #until(isDone: () => boolean): Promise<void> {
    for (const end = performance.now() + START_MS; !isDone(); await delay(50))
      if (performance.now() > end)
        throw new Error(`PostgreSQL is not ready: ${readFileSync(join(this.folder, 'log'), 'utf8')}`);
  }
}
