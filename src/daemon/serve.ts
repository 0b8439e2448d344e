import type { ServiceProcess } from './service-process.ts';

/** A service that runs until it is stopped. */
export interface Service {
  start(): Promise<void>;
  /** Finishes requests in flight, for at most `graceMs`. */
  stop(graceMs: number): Promise<void>;
  /** Reads again the settings that can change while it runs. Without it, SIGHUP ends the process like SIGTERM. */
  readonly reload?: () => void;
  /** Rejects when the service fails without having been stopped. */
  readonly ended?: Promise<void>;
}

/** Milliseconds that requests in flight have to finish after SIGTERM. */
const GRACE_MS = 10_000;

/** Milliseconds after which a stopped process ends, whatever it still waits for, such as a KMS that does not answer. */
const LINGER_MS = 1_000;

/**
 * Runs a service until SIGTERM or SIGINT. During its start, and when it is already stopping, these signals end the
 * process at once. SIGHUP reloads it. The service manager learns when the service answers, and when it stops.
 */
export async function serve({ errors, manager }: ServiceProcess, service: Service): Promise<void> {
  const { reload } = service;
  const ending: NodeJS.Signals[] = ['SIGTERM', 'SIGINT', ...(reload === undefined ? (['SIGHUP'] as const) : [])];
  // Handled from the start: the kernel drops signals without a handler for the first process of a container.
  const endAtOnce = (): void => process.exit(130);
  for (const signal of ending) process.on(signal, endAtOnce);
  if (reload !== undefined) process.on('SIGHUP', reload);
  try {
    await service.start();
  } catch (error) {
    // Listeners that are already open would keep a half-started service alive.
    setTimeout(() => process.exit(), LINGER_MS).unref();
    throw error;
  }
  errors.serving();
  manager.notify('READY=1');
  const signalled = new Promise<void>((resolve) => {
    // In this order: without any listener for a moment, Node would forget a signal that has just arrived.
    for (const signal of ending) process.once(signal, () => resolve()).off(signal, endAtOnce);
  });
  await Promise.race([signalled, ...(service.ended === undefined ? [] : [service.ended])]);
  for (const signal of ending) process.once(signal, endAtOnce);
  manager.notify('STOPPING=1');
  await service.stop(GRACE_MS);
  setTimeout(() => process.exit(), LINGER_MS).unref();
}
