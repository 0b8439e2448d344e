import { statSync } from 'node:fs';
import { join } from 'node:path';
import { setTimeout as delay } from 'node:timers/promises';
import { messageChain } from '../errors/base.js';
import { answered } from './answers.js';
import type { RunningSystem } from './bring-up.js';
import { type DstackProcess, startDstack } from './child.js';
import { type ComposeApplication, deploy } from './compose-application.js';
import { replaceFile } from './folder.js';
import { freePort } from './free-port.js';
import { updateFile } from './generated-files.js';
import { unixClient } from './http.js';
import { environmentFile, shellEnvironment, typed } from './shell.js';
import type { Workspace } from './workspace.js';

export interface ComposeContext {
  readonly workspace: Workspace;
  readonly running: RunningSystem;
  readonly say: (line: string) => void;
  /** Descriptor for the output of the agents. */
  readonly log: number;
}

interface Agent {
  readonly app: ComposeApplication;
  readonly port: number;
  readonly process: DstackProcess;
}

/** Polled, because editors replace files and mounted folders send no events. */
const POLL_MS = 200;
const STOP_MS = 5_000;

/** The guest agents of `dstack dev --compose`. Saving a file restarts its agent, as an upgrade restarts a machine. */
export class ComposeAgents {
  readonly #context: ComposeContext;
  /** Both by file. */
  readonly #agents = new Map<string, Agent>();
  readonly #savedAt = new Map<string, number | undefined>();
  readonly #ended = new AbortController();

  constructor(context: ComposeContext) {
    this.#context = context;
  }

  async start(files: readonly string[]): Promise<void> {
    const { workspace } = this.#context;
    for (const file of files) {
      const port = this.#agents.size === 0 ? workspace.agentPort : await freePort(0);
      this.#wasSaved(file);
      await this.#boot(deploy(workspace, file, port), port);
    }
  }

  /** Upgrades applications until an agent fails or `stop` is called, and then rejects. */
  async watch(): Promise<never> {
    for (;;) {
      await delay(POLL_MS);
      this.#ended.signal.throwIfAborted();
      for (const [file, agent] of this.#agents) if (this.#wasSaved(file)) await this.#upgrade(agent);
    }
  }

  async stop(): Promise<void> {
    this.#ended.abort();
    await Promise.all([...this.#agents.values()].map(({ process }) => process.stop(STOP_MS)));
  }

  #wasSaved(file: string): boolean {
    const [before, now] = [this.#savedAt.get(file), statSync(file, { throwIfNoEntry: false })?.ctimeMs];
    this.#savedAt.set(file, now);
    return now !== undefined && now !== before;
  }

  async #upgrade({ app, port, process }: Agent): Promise<void> {
    const { workspace, say } = this.#context;
    let next: ComposeApplication;
    try {
      next = deploy(workspace, app.file, port);
    } catch (error) {
      return say(`${app.name} keeps running unchanged: ${messageChain(error)}`);
    }
    await process.stop(STOP_MS);
    await this.#boot(next, port);
  }

  async #boot(app: ComposeApplication, port: number): Promise<void> {
    const { running, say, log } = this.#context;
    await running.register(app);
    this.#ended.signal.throwIfAborted();
    const args = ['agent', '--config', join(app.folder, 'dstack.toml')];
    const process = startDstack(`guest agent of ${app.name}`, args, log, app.folder);
    process.failed.catch((error: unknown) => this.#ended.abort(error));
    this.#agents.set(app.file, { app, port, process });
    this.#publish(app);
    const refusal = await refusalOf(app, process);
    say(`\n${app.name} ${refusal === null ? 'has its keys' : `keeps asking for keys: ${refusal}`}`);
    say(`  application id  ${app.appId}`);
    say(`  compose hash    ${app.composeHash}`);
    say(`  socket          ${typed(app.agentSocket)}`);
    say(`  shell           . ${typed(environmentFile(app.folder))}`);
    say(`  page            ${app.agentUrl}/`);
  }

  /** The files at the top of the development folder describe the first application. */
  #publish(app: ComposeApplication): void {
    const { workspace, running } = this.#context;
    const { directory, paths } = workspace;
    const applications = [...this.#agents.values()].map((agent) => agent.app);
    const system = { ...running.system, ...applications[0], applications };
    replaceFile(paths.system, JSON.stringify(system, null, 2), 0o644);
    updateFile(directory, environmentFile(directory), shellEnvironment(system));
    updateFile(directory, environmentFile(app.folder), shellEnvironment({ ...system, ...app }));
  }
}

/** Waits for the agent's first attempt to get keys. Null if it has them. */
async function refusalOf({ agentSocket }: ComposeApplication, process: DstackProcess): Promise<string | null> {
  const client = unixClient(agentSocket);
  try {
    await answered(process, () => client.post('/Version', {}));
    const answer = await client.post('/Info', {});
    return answer.status === 200 ? null : String(answer.json()['error']);
  } finally {
    await client.close();
  }
}
