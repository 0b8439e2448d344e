import { existsSync, statSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { setTimeout as delay } from 'node:timers/promises';
import { readSettings, SETTINGS } from '../shared/project/settings.ts';
import { hex } from '../../lib/encoding/hex.ts';
import { messageChain } from '../../lib/errors/base.ts';
import { versionOf } from '../../lib/files/bounded-file.ts';
import { type Refusal, refusalOf } from './responses.ts';
import type { RunningSystem, System } from './bring-up.ts';
import { type DstackProcess, startDstack } from './child.ts';
import { type ComposeApplication, deploy } from './compose-application.ts';
import { ComposeProject, type Rehearsal } from './containers/compose-project.ts';
import { secretFiles } from './containers/secrets.ts';
import { writeExpectFile } from './expectations.ts';
import { replaceFile } from '../shared/development/folder.ts';
import { freePort } from './free-port.ts';
import { readSettings as readGenerated, updateFile } from './generated-files.ts';
import { stepToKeys } from './next-steps.ts';
import { environmentFile, shellEnvironment, typed } from './shell.ts';
import { agentAddress, type Application, type Workspace } from './workspace.ts';

export interface ComposeContext {
  readonly workspace: Workspace;
  readonly running: RunningSystem;
  readonly say: (line: string) => void;
  /** Descriptor for the output of the agents. */
  readonly log: number;
  /** With `--up`. */
  readonly rehearsal?: Rehearsal | undefined;
}

interface Agent {
  readonly app: ComposeApplication;
  readonly port: number;
  readonly process: DstackProcess;
}

/** Polled, because editors replace files and mounted folders send no events. */
const POLL_MS = 200;
/** An agent without keys is asked at every fifth poll. */
const POLLS_FOR_KEYS = 5;

/**
 * The guest agents of `dstack dev --compose`, and with `--up` their containers. Saving a file restarts both, as an
 * upgrade restarts a machine.
 */
export class ComposeAgents {
  readonly #context: ComposeContext;
  /** All by file. */
  readonly #agents = new Map<string, Agent>();
  readonly #projects = new Map<string, ComposeProject>();
  readonly #saves = new Map<string, () => boolean>();
  readonly #failures = new Map<string, Error>();
  readonly #refusals = new Map<string, Refusal | null>();
  readonly #ended = new AbortController();

  constructor(context: ComposeContext) {
    this.#context = context;
  }

  async start(files: readonly string[]): Promise<void> {
    const { workspace, rehearsal } = this.#context;
    for (const file of files) {
      const port = this.#agents.size === 0 ? workspace.agentPort : await freePort(0);
      const secrets = rehearsal === undefined ? [] : secretFiles(file, rehearsal.secretsFile);
      const wasSaved = pollSaves(file, () => [...settingsFiles(file), ...secrets]);
      this.#saves.set(file, wasSaved);
      await this.#boot(await this.#deploy(file, port), port);
    }
  }

  /** The system with its first application in place of the built-in one. */
  system(): System & { readonly applications: readonly Application[] } {
    const applications = [...this.#agents.values()].map(({ app: { compose: _compose, ...facts } }) => facts);
    return { ...this.#context.running.system, ...applications[0], applications };
  }

  /** `host:port` at which an agent of the first application serves `/attestation`; null if none does. */
  attestationAddress(): string | null {
    const { workspace, rehearsal } = this.#context;
    if (rehearsal === undefined) return agentAddress(workspace);
    return [...this.#projects.values()][0]?.attestationAddress ?? null;
  }

  /** Waits for the health checks of all containers. @throws Error unless every application runs */
  async settled(): Promise<void> {
    for (const failure of this.#failures.values()) throw failure;
    await Promise.all([...this.#projects.values()].map((project) => project.settled()));
  }

  /** Names the next step for each of these applications that has no keys. */
  async advise(apps = [...this.#agents.values()].map(({ app }) => app)): Promise<void> {
    const { workspace, say } = this.#context;
    for (const app of apps) {
      const refusal = this.#refusals.get(app.file);
      if (refusal) say(`${app.name} has no keys yet. ${await stepToKeys(workspace, app, refusal)}`);
    }
  }

  /** Upgrades applications and awaits their keys until an agent fails or `stop` is called, and then rejects. */
  async watch(): Promise<never> {
    for (let poll = 1; ; poll++) {
      await delay(POLL_MS);
      this.#ended.signal.throwIfAborted();
      for (const [file, agent] of this.#agents) if (this.#saves.get(file)?.()) await this.#upgrade(agent);
      if (poll % POLLS_FOR_KEYS === 0)
        for (const [file, agent] of this.#agents) if (this.#refusals.get(file) !== null) await this.#lookForKeys(agent);
    }
  }

  async stop(): Promise<void> {
    const { say } = this.#context;
    this.#ended.abort();
    if (this.#projects.size > 0) say('stopping the containers …');
    // First, since an application may need its agent to shut down.
    for (const project of this.#projects.values())
      await project.remove().catch((error: unknown) => {
        say(
          `Containers may be left (${messageChain(error)}). Remove them with: docker compose -p ${project.name} down`,
        );
      });
    await Promise.all([...this.#agents.values()].map(({ process }) => process.stop()));
  }

  async #deploy(file: string, port: number): Promise<ComposeApplication> {
    const { workspace, running, rehearsal, say } = this.#context;
    const app = deploy(workspace, file, port, rehearsal?.engine, say);
    await running.register(app);
    return app;
  }

  async #upgrade({ app, port, process }: Agent): Promise<void> {
    const { say } = this.#context;
    let next: ComposeApplication;
    try {
      next = await this.#deploy(app.file, port);
      await this.#projects.get(app.file)?.stop();
    } catch (error) {
      return say(`${app.name} keeps running unchanged: ${messageChain(error)}`);
    }
    await process.stop();
    await this.#boot(next, port);
    await this.advise([next]);
  }

  async #lookForKeys({ app, process }: Agent): Promise<void> {
    const { rehearsal } = this.#context;
    const refusal = await refusalOf(app, process);
    if (refusal?.text === this.#refusals.get(app.file)?.text) return;
    this.#report(app, refusal);
    await this.advise([app]);
    if (refusal === null && rehearsal !== undefined) await this.#startContainers(app, rehearsal, true);
  }

  #report({ file, name }: ComposeApplication, refusal: Refusal | null): void {
    this.#refusals.set(file, refusal);
    this.#context.say(`\n${name} ${refusal === null ? 'has its keys' : `keeps asking for keys: ${refusal.text}`}`);
  }

  async #boot(app: ComposeApplication, port: number): Promise<void> {
    const { say, log, rehearsal } = this.#context;
    this.#ended.signal.throwIfAborted();
    const args = ['agent', '--config', join(app.folder, 'dstack.toml')];
    const process = startDstack(`guest agent of ${app.name}`, args, log, app.folder, true);
    process.failed.catch((error: unknown) => this.#ended.abort(error));
    this.#agents.set(app.file, { app, port, process });
    this.#publish(app);
    const refusal = await refusalOf(app, process);
    this.#report(app, refusal);
    say(`  application id  ${app.appId}`);
    say(`  compose hash    ${app.composeHash}`);
    say(`  socket          ${typed(app.agentSocket)}`);
    say(`  shell           . ${typed(environmentFile(app.folder))}`);
    say(`  page            http://127.0.0.1:${port}/${refusal === null ? '' : ' (closed until it has keys)'}`);
    this.#failures.delete(app.file);
    if (rehearsal !== undefined) await this.#startContainers(app, rehearsal, refusal === null);
    else if (refusal !== null) this.#failures.set(app.file, new Error(`${app.name} has no keys`));
  }

  /** A failure leaves the system running: the user needs its KMS to seal a secret, and boots again by saving. */
  async #startContainers(app: ComposeApplication, rehearsal: Rehearsal, hasKeys: boolean): Promise<void> {
    const { running, say } = this.#context;
    this.#ended.signal.throwIfAborted();
    const isFirstBoot = !this.#projects.has(app.file);
    const project = this.#projects.get(app.file) ?? new ComposeProject(app, rehearsal, say);
    this.#projects.set(app.file, project);
    say(`  containers      docker compose -p ${project.name} ps`);
    try {
      // Containers that outlived a killed `dstack dev` hold the socket of its agent.
      if (isFirstBoot) await project.stop();
      this.#ended.signal.throwIfAborted();
      if (!hasKeys) throw new Error('a guest without keys does not boot');
      await project.up(app, running.system);
      say(`${app.name} has started its containers`);
    } catch (cause) {
      this.#ended.signal.throwIfAborted();
      const failure = new Error(`${app.name} did not start its containers`, { cause });
      this.#failures.set(app.file, failure);
      say(messageChain(failure));
    }
  }

  /** The files at the top of the development folder describe the first application. */
  #publish(app: ComposeApplication): void {
    const { directory, paths } = this.#context.workspace;
    const system = this.system();
    const pins = [...this.#agents.values()].map(({ app: { compose } }) => hex(compose.keyProviderId));
    writeExpectFile(this.#context.workspace, system.applications, pins);
    replaceFile(paths.system, JSON.stringify({ ...readGenerated(paths.system), ...system }, null, 2), 0o644);
    updateFile(directory, environmentFile(directory), shellEnvironment(system));
    updateFile(directory, environmentFile(app.folder), shellEnvironment({ ...system, ...app }));
  }
}

/**
 * Returns a poll that is true once for each save of `file` or its companions. A save truncates and then writes, so it
 * counts only when two polls in a row find the same: otherwise half a file would boot, or a whole one twice.
 */
export function pollSaves(file: string, companions: () => readonly string[]): () => boolean {
  const versions = (): string =>
    [file, ...companions()]
      .map((path) => statSync(path, { throwIfNoEntry: false }))
      .map((found) => found && versionOf(found))
      .join();
  let booted = versions();
  let seen = booted;
  return () => {
    const before = seen;
    seen = versions();
    if (seen !== before || seen === booted || !existsSync(file)) return false;
    booted = seen;
    return true;
  };
}

/** An `app-compose.json` is taken as it is, without them. */
function settingsFiles(file: string): readonly string[] {
  if (file.endsWith('.json')) return [];
  const settings = join(dirname(file), SETTINGS);
  try {
    const { scriptFile } = readSettings(dirname(file));
    return scriptFile === undefined ? [settings] : [settings, scriptFile];
  } catch {
    // The upgrade that follows says what is wrong with them.
    return [settings];
  }
}
