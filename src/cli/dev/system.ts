import { closeSync, existsSync, openSync, readdirSync, readFileSync, realpathSync, rmSync } from 'node:fs';
import { join } from 'node:path';
import { PLATFORM_NAMES } from '../../attestation/tee-variant.ts';
import { valueAt } from '../../lib/config/merge.ts';
import { sha256 } from '../../lib/crypto/sha256.ts';
import { hex } from '../../lib/encoding/hex.ts';
import { messageChain } from '../../lib/errors/base.ts';
import { assertNoTeeDevice } from '../../simulator/refuse-real-tee.ts';
import { hasRootKeys } from './bootstrap.ts';
import { bringUp, type System } from './bring-up.ts';
import type { ComposeContext } from './compose-agents.ts';
import { KEYS, openFolder, readManifest } from '../shared/development/folder.ts';
import { claim, freePort } from './free-port.ts';
import { editedFiles, readSettings, updateFile } from './generated-files.ts';
import { composeLines, fleetLines, newcomerLines } from './next-steps.ts';
import { MACHINE_KINDS } from './platforms.ts';
import type { Progress } from './progress.ts';
import { listens } from './responses.ts';
import { environmentFile, shellEnvironment, typed } from './shell.ts';
import type { UserCommand } from './user-command.ts';
import { serveVerifierPage } from './verifier-page.ts';
import { agentAddress, createWorkspace, type SystemChain, type Workspace } from './workspace.ts';

/** Settings by which `dstack dev` finds and registers its services, with the option that chooses each. */
const FIXED_SETTINGS: Readonly<Record<string, Readonly<Record<string, string>>>> = {
  'kms.toml': { 'rpc.port': '--kms-port', 'core.onboard.port': '--kms-port', 'core.cert_dir': '--dir' },
  'dstack.toml': {
    'external.port': '--agent-port',
    'internal.address': '--dir',
    'default.core.compose_file': '--dir',
    'default.core.simulator.machine': '--platform',
    'default.core.simulator.gpus': '--gpus',
  },
};

/** The options of `dstack dev` that say what the system consists of. */
export interface SystemOptions extends Pick<Workspace, 'platform' | 'imageDocument'> {
  /** The user calls Bootstrap and /finish. */
  readonly onboard?: boolean;
  readonly gpus?: number;
  /** Keeps the policy on a local chain. */
  readonly chain?: boolean;
  /** The size of a new fleet, in place of one KMS. */
  readonly replicas?: number;
  /** Files of applications to run in place of the built-in one. */
  readonly compose?: readonly string[];
  /** Runs their containers too. */
  readonly up?: boolean;
  /** A `.env` file to seal for those containers. */
  readonly secrets?: string;
}

export interface DevelopmentRun extends SystemOptions, Progress {
  readonly directory: string;
  /** The folder is removed afterwards, with its logs. */
  readonly isTemporary?: boolean;
  /** The folder is emptied first, root keys included. */
  readonly startsAnew?: boolean;
  /** Runs once the system is ready; its end stops the system. */
  readonly command?: UserCommand | undefined;
  /** 0 takes a free port. */
  readonly kmsPort: number;
  readonly agentPort: number;
}

/**
 * Runs the whole system until `stopped` resolves or the user's command ends. Processes that are still starting then end
 * with this one.
 * @returns the exit status of the command; null if there was none, or it was never started
 * @throws Error when it cannot start, or a process of it ends
 */
export async function runSystem(run: DevelopmentRun, stopped: Promise<void>): Promise<number | null> {
  const { directory, say, command, replicas } = run;
  const compose = await prepareCompose(run);
  const workspace = await prepare(run);
  const logFile = join(directory, 'services.log');
  const log = openSync(logFile, 'w', 0o600);
  let containersFailed = false;
  let isUp = false;
  try {
    const withAgent = compose === null;
    const starting =
      replicas === undefined
        ? bringUp(workspace, say, log, { withAgent, onboard: run.onboard, quickStart: true })
        : (await import('./bring-up-fleet.ts')).bringUpFleet(workspace, say, log, { ...run, replicas, withAgent });
    const running = await Promise.race([starting, stopped]);
    if (running === undefined) return null;
    isUp = true;
    const agents = compose?.agentsOf({ workspace, running, say, log });
    const system = (): System => agents?.system() ?? running.system;
    const watch = (): Promise<never> => agents?.watch() ?? new Promise(() => undefined);
    const serve = async (): Promise<number> => {
      if (withAgent) updateFile(directory, environmentFile(directory), shellEnvironment(running.system));
      await agents?.start(compose?.files ?? []);
      if (command !== undefined) {
        await agents?.advise();
        await agents?.settled().catch((error: unknown) => {
          containersFailed = true;
          throw error;
        });
        run.started();
        return Promise.race([command.run(system(), say), watch()]);
      }
      const address = agents === undefined ? agentAddress(workspace) : agents.attestationAddress();
      const page = address === null ? null : await serveVerifierPage(running.system, workspace, address);
      run.started();
      const { startsAnew = false } = run;
      const steps = withAgent
        ? newcomerLines(system(), workspace, startsAnew)
        : composeLines(workspace, compose.files, compose.rehearsal, address);
      for (const line of replicas === undefined ? steps : fleetLines(workspace)) say(line);
      if (page !== null) say(`Verify the application in a browser: ${page}`);
      const keys = startsAnew ? 'the next --onboard replaces its keys' : `its keys stay in ${typed(directory)}`;
      say(`Logs are in ${typed(logFile)}. Ctrl-C stops the system; ${keys}.`);
      await agents?.advise();
      // Scripts wait for this line. It says that the services run, whether or not each application has its keys.
      say('ready');
      return watch();
    };
    try {
      return await Promise.race([stopped.then(() => null), serve(), ...running.processes.map(({ failed }) => failed)]);
    } finally {
      await command?.stop();
      await Promise.resolve(agents?.stop()).finally(running.stop);
    }
  } catch (cause) {
    const logs = run.isTemporary ? '' : ` (logs: ${typed(logFile)})`;
    // The services' log would bury the containers' last lines.
    if (run.isTemporary && !containersFailed) await copyLog(logFile);
    const failure = new Error(`${lastWords(logFile) ?? 'the system failed'}${logs}`, { cause });
    throw isUp || replicas !== undefined ? failure : withEdits(failure, directory);
  } finally {
    closeSync(log);
  }
}

/** Names the files that the user has edited, since they are the likely cause of a failed start. */
function withEdits(failure: Error, directory: string): Error {
  const edited = editedFiles(directory).map((name) => typed(join(directory, name)));
  if (edited.length === 0) return failure;
  return new Error(
    `${messageChain(failure)}\nUndo your edit of ${edited.join(' or ')}, or delete that file to reset it.`,
  );
}

/** Loads the code for `--compose`, which other starts do not need, and reports mistakes before anything starts. */
async function prepareCompose(run: DevelopmentRun) {
  const { directory, compose: composeFiles = [], secrets: secretsFile } = run;
  if (composeFiles.length === 0) return null;
  const [{ ComposeAgents }, { readComposeFile }, { findEngine }, { readPlainSecrets }] = await Promise.all([
    import('./compose-agents.ts'),
    import('../shared/project/read-application.ts'),
    import('./containers/engine.ts'),
    import('./containers/secrets.ts'),
  ]);
  for (const file of composeFiles) readComposeFile(file, () => '');
  if (secretsFile !== undefined) readPlainSecrets(secretsFile);
  const files = [...new Set(composeFiles.map((file) => realpathSync(file)))];
  if (run.up && directory.includes(':'))
    throw new Error(`Docker cannot mount from ${typed(directory)}, which has a colon: give --dir another folder`);
  const isTemporary = Boolean(run.isTemporary || run.startsAnew);
  const rehearsal = run.up ? { engine: await findEngine(), secretsFile, isTemporary } : undefined;
  return { files, rehearsal, agentsOf: (context: ComposeContext) => new ComposeAgents({ ...context, rehearsal }) };
}

function copyLog(logFile: string): Promise<unknown> {
  return new Promise((written) => process.stderr.write(readFileSync(logFile), written));
}

/**
 * Brings the system up, exercises every documented call, and stops it.
 * @throws Error with the first failure, after copying the log of the services to standard error
 */
export async function exerciseSystem(run: DevelopmentRun): Promise<void> {
  const started = performance.now();
  const workspace = await prepare(run);
  const logFile = join(run.directory, 'services.log');
  const log = openSync(logFile, 'w', 0o600);
  try {
    const running = await bringUp(workspace, run.say, log, { onboard: run.onboard, quickStart: true });
    // Loaded only here: the checks need half as much again as the system itself.
    const { exercise } = await import('./exercise.ts');
    await exercise(running.system, workspace, run.say).finally(running.stop);
  } catch (error) {
    await copyLog(logFile);
    throw error;
  } finally {
    closeSync(log);
  }
  run.say(`all of it in ${((performance.now() - started) / 1000).toFixed(1)} s`);
}

async function prepare(run: DevelopmentRun): Promise<Workspace> {
  const { directory, platform, gpus = 0, imageDocument, onboard, startsAnew, replicas, kmsPort, agentPort, say } = run;
  assertNoTeeDevice();
  // The claim also finds a start that has no sockets yet.
  if (!(await claim(hex(sha256(directory)))) || (await isRunning(directory)))
    throw new Error(`a development system is already running in ${typed(directory)}: use it, or stop it with Ctrl-C`);
  if (gpus > 0 && platform === 'nitro') throw new Error('an AWS Nitro Enclave has no GPUs');
  if (replicas !== undefined && hasRootKeys(directory))
    throw new Error(`${typed(directory)} has a single KMS: leave out --replicas, or give --dir another folder`);
  if (replicas === undefined && !hasRootKeys(directory) && existsSync(join(directory, 'disks')))
    throw new Error(`${typed(directory)} has a fleet: add --replicas, or give --dir another folder`);
  // The ports of a fleet are in its fleet.toml.
  const ports = { kms: replicas === undefined ? await freePort(kmsPort) : kmsPort, agent: await freePort(agentPort) };
  if (startsAnew) {
    // Refuses a folder with somebody else's files.
    openFolder(directory);
    rmSync(directory, { recursive: true });
  }
  if (replicas === undefined && !hasRootKeys(directory) && existsSync(join(directory, 'system.json')))
    throw new Error(
      `${typed(join(directory, KEYS))} has lost its root keys, and a new root would change every key: put them back, or give --dir another folder`,
    );
  if (onboard && hasRootKeys(directory))
    throw new Error(
      `the KMS in ${typed(directory)} has its root keys, and keeps them: leave out --onboard to use them, or --dir to make others`,
    );
  say(`${PLATFORM_NAMES[MACHINE_KINDS[platform].variant]} is simulated: never use keys made here for anything real.`);
  const chain = run.chain ? await startChain(directory, say) : undefined;
  const machine = { platform, gpus, imageDocument, chain, isFleet: replicas !== undefined };
  const workspace = createWorkspace(directory, ports, Date.now() / 1000, machine);
  checkFixedSettings(directory);
  const edited = editedFiles(directory).filter((name) => replicas === undefined || name !== 'policy.json');
  if (edited.length > 0) say(`Keeping your edits to ${edited.join(', ')}. Delete a file to reset it.`);
  return workspace;
}

async function startChain(directory: string, say: DevelopmentRun['say']): Promise<SystemChain> {
  say('starting a local chain …');
  openFolder(directory);
  const { startSystemChain } = await import('./chain/system-chain.ts');
  return startSystemChain(directory);
}

async function isRunning(directory: string): Promise<boolean> {
  const apps = join(directory, 'apps');
  const folders = [
    join(directory, 'agent'),
    ...(existsSync(apps) ? readdirSync(apps) : []).map((name) => join(apps, name)),
  ];
  // A KMS in Onboard mode has no agent yet.
  const sockets = [join(directory, KEYS, 'admin.sock'), ...folders.map((folder) => join(folder, 'dstack.sock'))];
  return (await Promise.all(sockets.map((path) => listens({ path })))).includes(true);
}

/** @throws Error for an edit that contradicts the options of this start */
export function checkFixedSettings(directory: string): void {
  const { settings } = readManifest(directory);
  for (const [name, options] of Object.entries(FIXED_SETTINGS)) {
    const path = join(directory, name);
    // A fleet has no kms.toml.
    if (!existsSync(path)) continue;
    const documents = [readSettings(path), settings[name]];
    for (const [key, option] of Object.entries(options)) {
      const [found = 'missing', needed] = documents.map((document) => JSON.stringify(valueAt(document, key)));
      if (found !== needed)
        throw new Error(
          `${path}: ${key} is ${found}, but this start needs ${needed}. Choose it with ${option}, or undo the edit`,
        );
    }
  }
}

/** The last line that a service wrote for people: the reason why it ended. Its log lines are JSON. */
function lastWords(logFile: string): string | null {
  const lines = readFileSync(logFile, 'utf8').trimEnd().split('\n');
  return lines.findLast((line) => line.startsWith('dstack: '))?.slice('dstack: '.length) ?? null;
}
