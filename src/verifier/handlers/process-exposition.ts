import type { Registry } from 'prom-client';
import { Recent } from '../../lib/async/recent.ts';
import { startsQuickly } from '../../lib/config/quick-start.ts';

// So that the first scrape neither stops other calls nor needs file descriptors.
if (!startsQuickly()) void import('prom-client');

let registry: Promise<Registry> | undefined;

/** prom-client's sample for the mean of no observations. Not every reader knows that spelling. */
const NO_VALUE = /^\w+ Nan\n/gm;

/** Anybody may scrape, and collecting lists every file descriptor. With none to spare it fails; the rest is still served. */
const processText = new Recent(() => (registry ??= processRegistry()).then((made) => made.metrics()).catch(() => ''), {
  maxAgeMs: 1_000,
});

/** prom-client's metrics of the process, for `/metrics` of the KMS and the Verifier. */
export async function processExposition(): Promise<string> {
  return (await processText.get()).replace(NO_VALUE, '');
}

/** Its observers run for the rest of the process, so they start with the first scrape. */
async function processRegistry(): Promise<Registry> {
  const { collectDefaultMetrics, Registry } = await import('prom-client');
  const register = new Registry();
  collectDefaultMetrics({ register });
  // Gauges that are named like counters, which promtool rejects. Each is the sum of another.
  for (const kind of ['handles', 'requests', 'resources']) register.removeSingleMetric(`nodejs_active_${kind}_total`);
  return register;
}
