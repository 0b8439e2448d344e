import { readConfiguredFile } from '../../lib/config/load-file.js';
import { messageChain } from '../../lib/errors/base.js';
import type { AppCompose } from '../app-compose.js';
import { type Health, healthOfContainers, healthOfStatusFile, HealthWatch } from '../health.js';
import { applicationContainers } from './application-containers.js';
import type { ContainerEngine } from './container-engine.js';
import type { Log } from '../../lib/log/log.js';

/** Milliseconds between two looks. */
const LOOK_MS = 5_000;
const MAX_STATUS_FILE_BYTES = 4096;
/** Result for an application that does not ask for health checks. */
const NOT_WATCHED: Health = { healthy: true, unhealthy: [], error: '' };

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
