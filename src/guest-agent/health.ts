/** A container of the application's own Compose project. */
export interface Container {
  readonly name: string;
  readonly running: boolean;
  /** `none` without a health check. */
  readonly health: 'none' | 'starting' | 'healthy' | 'unhealthy';
}

/** Health of the application, for the gateway (notes/guest-api-v1.md section 10). */
export interface Health {
  readonly healthy: boolean;
  readonly unhealthy: readonly { readonly name: string; readonly status: string }[];
  /** Why there is nothing to judge; "" otherwise. */
  readonly error: string;
}

/** Seconds after which a status file counts as abandoned. */
const MAX_FILE_AGE = 60;

/** Looks that may fail one after the other before the last result is given up. */
const TOLERATED_FAILURES = 2;

/**
 * Healthy when some container has a health check, and all that have one run and pass it. The others are not judged: a
 * migration that has finished is no failure.
 */
export function healthOfContainers(containers: readonly Container[]): Health {
  if (containers.length === 0) return unknownHealth('the application has no containers');
  const checked = containers.filter(({ health }) => health !== 'none');
  if (checked.length === 0) return unknownHealth('no container has a health check');
  // nerdctl keeps the last result of a container that has stopped.
  const unhealthy = checked
    .filter(({ running, health }) => !running || health !== 'healthy')
    .map(({ name, running, health }) => ({ name, status: running ? health : 'unhealthy' }));
  return { healthy: unhealthy.length === 0, unhealthy, error: '' };
}

/**
 * @param text status in the first line, unix seconds in the second
 * @param now unix seconds
 */
export function healthOfStatusFile(text: string, now: number): Health {
  const [status = '', time = ''] = text.split('\n').map((line) => line.trim());
  if (!/^(un)?healthy$/i.test(status) || !/^\d{1,12}$/.test(time))
    return unknownHealth('the health status file is malformed');
  if (now - Number(time) > MAX_FILE_AGE) return unknownHealth('the health status file is too old');
  return { healthy: status.toLowerCase() === 'healthy', unhealthy: [], error: '' };
}

/** Keeps the last result of `look`, so that a poller costs nothing. Not healthy before the first one. */
export class HealthWatch {
  readonly #look: () => Promise<Health>;
  readonly #onFailure: (error: unknown) => void;
  #last = unknownHealth('');
  #failures = 0;

  constructor(look: () => Promise<Health>, onFailure: (error: unknown) => void) {
    this.#look = look;
    this.#onFailure = onFailure;
  }

  get current(): Health {
    return this.#last;
  }

  /** Never rejects. */
  async refresh(): Promise<void> {
    try {
      this.#last = await this.#look();
      this.#failures = 0;
    } catch (error) {
      if (++this.#failures !== TOLERATED_FAILURES + 1) return;
      this.#last = unknownHealth('the state of the application cannot be read');
      this.#onFailure(error);
    }
  }
}

function unknownHealth(error: string): Health {
  return { healthy: false, unhealthy: [], error };
}
