import { execFile } from 'node:child_process';
import { promisify } from 'node:util';
import { z } from 'zod';
import { readConfiguredFile } from '../../lib/config/load-file.ts';
import { messageChain } from '../../lib/errors/base.ts';
import { FileError, readWholeFile } from '../../lib/files/read-file.ts';
import type { AppCompose } from '../app-compose.ts';
import { type Container, type Health, healthOfContainers, healthOfStatusFile, HealthWatch } from '../health.ts';
import type { ContainerEngine } from './container-engine.ts';
import type { Log } from '../../lib/log/log.ts';
import { type ComposeContainer, inspectedContainer, parseInspection } from './container-inspect.ts';

/** Milliseconds between two looks. */
const LOOK_MS = 5_000;
const MAX_STATUS_FILE_BYTES = 4096;
/** Result for an application that does not ask for health checks. */
const NOT_WATCHED: Health = { healthy: true, unhealthy: [], error: '' };

/** Written by the guest image when it starts Compose (notes/guest-api-v1.md section 10). */
const RUNTIME_FILE = '/run/dstack/app-compose-runtime.json';
const MAX_RUNTIME_BYTES = 4096;
const NERDCTL_LIMITS = { timeout: 4_000, killSignal: 'SIGKILL', maxBuffer: 16 * 1024 * 1024 } as const;

const runtimeSchema = z.object({
  project: z.string().default(''),
  namespace: z.string().default('dstack'),
  snapshotter: z.string().default('overlayfs'),
});

export interface ApplicationHealth {
  readonly current: () => Health;
  readonly close: () => Promise<void>;
}

/** Watches the application if its compose file says so (notes/guest-api-v1.md section 10). */
export function watchApplicationHealth(
  { healthCheck }: Pick<AppCompose, 'healthCheck'>,
  {
    engine,
    clock,
    log,
  }: {
    readonly engine: Pick<ContainerEngine, 'composeContainers'>;
    readonly clock: () => number;
    readonly log: Log;
  },
): ApplicationHealth {
  if (healthCheck === null) return { current: () => NOT_WATCHED, close: async () => undefined };
  const { statusFile, runner } = healthCheck;
  const look = async (): Promise<Health> =>
    statusFile === null
      ? healthOfContainers(await applicationContainers(runner, engine))
      : healthOfStatusFile(readConfiguredFile(statusFile, MAX_STATUS_FILE_BYTES).toString('utf8'), clock());
  const watch = new HealthWatch(look, (error) =>
    log.warn({ error: messageChain(error) }, 'the health of the application cannot be read'),
  );
  void watch.refresh();
  const timer = setInterval(() => void watch.refresh(), LOOK_MS).unref();
  return {
    current: () => watch.current,
    close: async () => clearInterval(timer),
  };
}

/** For an agent in a container, which sees no other container. */
export function healthLeftToImage({ healthCheck }: Pick<AppCompose, 'healthCheck'>): ApplicationHealth {
  const unknown = { healthy: false, unhealthy: [], error: 'only the agent of the OS image watches the application' };
  return { current: () => (healthCheck === null ? NOT_WATCHED : unknown), close: async () => undefined };
}

type ComposeRuntime = z.infer<typeof runtimeSchema>;

/**
 * The containers of the application's own Compose project. Those of earlier deployments stay on the data disk.
 * @param runner as in `app-compose.json`
 */
export async function applicationContainers(
  runner: string,
  docker: Pick<ContainerEngine, 'composeContainers'>,
  runtimeFile: string = RUNTIME_FILE,
): Promise<readonly Container[]> {
  const runtime = await readRuntime(runtimeFile);
  const found = runner === 'nerdctl-compose' ? await nerdctlContainers(runtime) : await docker.composeContainers();
  const all = found.filter(({ oneOff }) => !oneOff);
  if (runtime.project !== '') return all.filter(({ project }) => project === runtime.project);
  // Older images do not record the project. There, one in which nothing runs beside one that does is a leftover.
  const active = new Set(all.filter(({ running }) => running).map(({ project }) => project));
  return active.size === 0 ? all : all.filter(({ project }) => active.has(project));
}

async function readRuntime(path: string): Promise<ComposeRuntime> {
  try {
    return runtimeSchema.parse(JSON.parse((await readWholeFile(path, MAX_RUNTIME_BYTES)).toString()));
  } catch (cause) {
    if (cause instanceof FileError && cause.code === 'FILE_ABSENT') return runtimeSchema.parse({});
    throw new Error(`cannot read the Compose project from ${path}`, { cause });
  }
}

/** containerd has no Docker API, so the command is asked. */
async function nerdctlContainers({ namespace, snapshotter }: ComposeRuntime): Promise<readonly ComposeContainer[]> {
  const globalOptions = ['--namespace', namespace, '--snapshotter', snapshotter];
  const nerdctl = async (...args: string[]): Promise<string> =>
    (await promisify(execFile)('nerdctl', [...globalOptions, ...args], NERDCTL_LIMITS)).stdout;
  const ids = (await nerdctl('ps', '-a', '-q')).match(/\S+/g);
  return ids === null ? [] : z.array(inspectedContainer).parse(parseInspection(await nerdctl('inspect', ...ids)));
}
