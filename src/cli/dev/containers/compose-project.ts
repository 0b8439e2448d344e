import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { setTimeout as delay } from 'node:timers/promises';
import { isDeepStrictEqual, stripVTControlCharacters } from 'node:util';
import { z } from 'zod';
import { allowedNames } from '../../../lib/crypto/sealed-env/allowed-envs.ts';
import { keptFileWarnings } from '../../env/kept-files.ts';
import { type ComposeSource, readDockerCompose } from '../../shared/compose/docker-compose.ts';
import { warningsOf } from '../../shared/compose/warnings/all.ts';
import type { Variables } from '../../../lib/crypto/sealed-env/variables.ts';
import { readNamed } from '../../run-command.ts';
import type { System } from '../bring-up.ts';
import type { ComposeApplication } from '../compose-application.ts';
import { AgentService } from './agent-service.ts';
import { docker, dockerAfterDeath, type DockerCall, type Engine } from './engine.ts';
import { asDelivered } from './environment-file.ts';
import { GuestFiles } from './guest-files.ts';
import { envFileOverride, imageOverride, mountOverride, refuseLaptopFiles } from './guest-paths.ts';
import { openSecrets, sealSecrets } from './secrets.ts';

/** The options of `dstack dev --up`. */
export interface Rehearsal {
  readonly engine: Engine;
  /** The `.env` file of `--secrets`. */
  readonly secretsFile?: string | undefined;
  /** No later start finds the project, so its volumes and images go with it. */
  readonly isTemporary: boolean;
}

/** `docker` and its credential helpers need these variables. A guest gives Compose few besides the sealed ones. */
const INHERITED = /^(PATH|HOME|TMPDIR|XDG_RUNTIME_DIR|DBUS_SESSION_BUS_ADDRESS|(HTTPS?|NO)_PROXY)$/i;
const POLL_MS = 500;

const manifestSchema = z.looseObject({ runner: z.string(), docker_compose_file: z.string().nullish() });
const containerSchema = z.object({
  Image: z.string(),
  RestartCount: z.int(),
  Config: z.object({ Labels: z.object({ 'com.docker.compose.service': z.string() }) }),
  State: z.object({ Status: z.string(), ExitCode: z.int(), Health: z.object({ Status: z.string() }).optional() }),
});
type Container = z.infer<typeof containerSchema>;

/** The containers of one application on the user's engine, started as a guest starts them. */
export class ComposeProject {
  readonly name: string;
  readonly #rehearsal: Rehearsal;
  readonly #guest: GuestFiles;
  readonly #agentService: AgentService;
  readonly #say: (line: string) => void;
  /** Ends the commands of the present boot. */
  #boot = new AbortController();
  #commands: Promise<unknown>[] = [];
  /** The secrets of the last boot. */
  #variables: Variables | null = null;
  readonly #cancelRemoval: (() => void) | null;

  constructor(app: ComposeApplication, rehearsal: Rehearsal, say: (line: string) => void) {
    this.name = app.composeProject;
    this.#rehearsal = rehearsal;
    this.#guest = new GuestFiles(join(app.folder, 'guest'), rehearsal.engine.socket);
    this.#agentService = new AgentService(this.#guest, join(app.folder, 'relay.sock'), rehearsal.engine);
    this.#say = say;
    this.#cancelRemoval = rehearsal.isTemporary ? dockerAfterDeath(this.#words(this.#down()), app.folder) : null;
  }

  /** Starts the containers, and shows their output from then on. The agent must have its keys. */
  async up(app: ComposeApplication, system: System): Promise<void> {
    const { signal } = (this.#boot = new AbortController());
    const warn = (line: string): void => this.#say(`  warning: ${line}`);
    const source = composeFileOf(app, warn);
    const { text, document } = source;
    refuseLaptopFiles(source);
    const { secretsFile } = this.#rehearsal;
    const secrets = await (secretsFile === undefined ? openSecrets(app) : sealSecrets(secretsFile, app, system, warn));
    signal.throwIfAborted();
    const variables = secrets?.variables ?? new Map<string, string>();
    if (this.#variables !== null && !isDeepStrictEqual(this.#variables, variables))
      for (const warning of keptFileWarnings(app.compose, variables)) warn(warning);
    this.#variables = variables;
    const guest = this.#guest;
    await this.#clear(false);
    const sysConfigFile = join(system.directory, 'agent', 'sys-config.json');
    guest.write(app, text, sysConfigFile, secrets);
    const env = composeEnvironment(asDelivered(variables), allowedNames(app.compose.allowedEnvs));
    const files = ['--project-directory', guest.workFolder, '--file', guest.composeFile];
    const override = (name: string, content: string): void => {
      writeFileSync(join(app.folder, name), content);
      files.push('--file', join(app.folder, name));
    };
    override('env-files.yaml', envFileOverride(document, guest));
    const model = await this.#compose([...files, 'config', '--format', 'json'], { env, signal });
    override('mounts.yaml', mountOverride(JSON.parse(model), guest));
    override('images.yaml', imageOverride(JSON.parse(model)));
    override('agent.yaml', await this.#agentService.prepare(JSON.parse(model), system, sysConfigFile, signal));
    const since = new Date().toISOString();
    const onLine = (line: string): void => {
      // Compose erases lines even where there is no terminal, and reports that it was cancelled.
      if (!signal.aborted) this.#say(`  ${stripVTControlCharacters(line)}`);
    };
    const shown = { env, signal, onLine };
    try {
      await this.#compose([...files, 'up', '--remove-orphans', '--detach', '--build'], shown);
    } finally {
      // After a failure too: the container that others waited for says why.
      this.#compose(['logs', '--follow', '--since', since], shown).catch(() => undefined);
    }
  }

  /** `host:port` on this machine at which the service `dstack-agent` serves `/attestation`; null if nowhere. */
  get attestationAddress(): string | null {
    return this.#agentService.address;
  }

  /** Waits until every health check has a result. @throws Error for a container that is unhealthy or has failed */
  async settled(): Promise<void> {
    const { signal } = this.#boot;
    for (;;) {
      await delay(POLL_MS, undefined, { signal });
      if ((await this.#containers({ signal })).map(hasSettled).every(Boolean)) return;
    }
  }

  /** As before a second boot: the containers stay on the engine, so Compose decides which ones to make again. */
  async stop(): Promise<void> {
    this.#boot.abort();
    await Promise.allSettled(this.#commands.splice(0));
    await this.#compose(['stop']).finally(() => this.#agentService.stop());
  }

  async remove(): Promise<void> {
    await this.stop().finally(() => this.#clear(this.#rehearsal.isTemporary));
    await this.#compose(this.#down());
    this.#cancelRemoval?.();
  }

  #down(): string[] {
    return ['down', '--remove-orphans', ...(this.#rehearsal.isTemporary ? ['--volumes', '--rmi', 'local'] : [])];
  }

  /** Only root removes what containers wrote as root, so one of their images does it, if one has `rm`. */
  async #clear(withData: boolean): Promise<void> {
    const guest = this.#guest;
    let left = guest.clear(withData);
    if (left.length === 0) return;
    const mount = ['--volume', `${guest.root}:/guest`, '--workdir', '/guest'];
    const run = [
      ...this.#rehearsal.engine.options,
      'run',
      '--rm',
      '--pull=never',
      '--network=none',
      '--user=0',
      ...mount,
    ];
    for (const image of new Set((await this.#containers()).map(({ Image }) => Image))) {
      await docker([...run, '--entrypoint=rm', image, '-rf', '--', ...left]).catch(() => undefined);
      left = guest.clear(withData);
      if (left.length === 0) return;
    }
    this.#say(`  warning: only root can remove ${left.join(', ')} from ${guest.root}; a machine would have lost that`);
  }

  /** `compose ps` reads state and health at two moments, and shows a container that ends between them as fine. */
  async #containers(call: DockerCall = {}): Promise<Container[]> {
    const ids = (await this.#compose(['ps', '--all', '--quiet'], call)).split('\n').filter((id) => id !== '');
    if (ids.length === 0) return [];
    const inspected = await docker([...this.#rehearsal.engine.options, 'container', 'inspect', ...ids], call);
    return z.array(containerSchema).parse(JSON.parse(inspected));
  }

  #words(args: readonly string[]): string[] {
    return [...this.#rehearsal.engine.options, 'compose', '--project-name', this.name, ...args];
  }

  #compose(args: readonly string[], call: DockerCall = {}): Promise<string> {
    const env = call.env ?? composeEnvironment(new Map(), []);
    const command = docker(this.#words(args), { ...call, env });
    this.#commands.push(command);
    return command;
  }
}

/** @throws Error for a container that is unhealthy or has failed */
function hasSettled({ Config, RestartCount, State: { Status, ExitCode, Health } }: Container): boolean {
  const service = `service ${Config.Labels['com.docker.compose.service']}`;
  // Without a health check, nothing shows that its present run is better than the last.
  if (Status === 'restarting' || (RestartCount > 0 && Health === undefined))
    throw new Error(`${service} keeps ending and restarting`);
  if (Status !== 'running' && ExitCode !== 0) throw new Error(`${service} ended with status ${ExitCode}`);
  if (Status !== 'running' || Health === undefined) return true;
  if (Health.Status === 'unhealthy') throw new Error(`${service} is unhealthy`);
  return Health.Status === 'healthy';
}

function composeFileOf({ compose }: ComposeApplication, warn: (line: string) => void): ComposeSource {
  const manifest = manifestSchema.parse(JSON.parse(compose.text));
  const { runner, docker_compose_file: text } = manifest;
  if (!runner.endsWith('-compose') || !text) throw new Error(`the runner "${runner}" has no Compose file to start`);
  for (const script of ['init_script', 'pre_launch_script'])
    if (manifest[script]) warn(`${script} is not run: it is written for root on a guest, not for this machine`);
  const read = readNamed('the Compose file', () => readDockerCompose(Buffer.from(text)));
  for (const warning of warningsOf(read, manifest)) warn(warning);
  return read;
}

function composeEnvironment(sealed: Variables, allowed: readonly string[]): NodeJS.ProcessEnv {
  const inherited = Object.entries(process.env).filter(
    ([name]) => INHERITED.test(name) && (name === 'PATH' || !allowed.includes(name)),
  );
  return Object.fromEntries([...inherited, ['PWD', '/dstack'], ['USER', 'root'], ...sealed]);
}
