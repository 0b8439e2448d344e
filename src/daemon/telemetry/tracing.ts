import { withTimeLimit } from '../../lib/async/time-limit.ts';
import { otlpSettings } from '../config/otlp-settings.ts';
import { messageChain } from '../../lib/errors/base.ts';
import type { Log } from '../../lib/log/log.ts';
import { useTracer } from '../../lib/log/trace.ts';

/** Milliseconds that a stopping process waits for the collector. */
const FLUSH_MS = 2_000;

/**
 * Exports traces if the environment names a collector; only then is the SDK loaded. Never rejects: no configuration
 * error here keeps a service from starting. Returns a function that sends the last spans.
 */
export async function startTracing(serviceName: string, log: Log): Promise<() => Promise<void>> {
  try {
    const settings = otlpSettings(process.env);
    if (settings !== null) {
      const { tracer, shutdown } = (await import('./otlp-tracer.ts')).otlpTracer(serviceName, settings, log);
      useTracer(tracer);
      log.info({ collector: new URL(settings.url).origin }, 'exporting traces');
      return async () => {
        useTracer(null);
        await withTimeLimit(shutdown(), FLUSH_MS, () => undefined);
      };
    }
  } catch (error) {
    log.warn({ error: messageChain(error) }, 'traces are not exported');
  }
  return async () => undefined;
}
