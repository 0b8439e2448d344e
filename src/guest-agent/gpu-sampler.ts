import type { GpuFigures, GpuSource } from '../attestation/evidence/gpu-source.ts';
import { messageChain } from '../lib/errors/base.ts';

/** The last reading of the GPUs (notes/guest-agent.md section 10). */
export interface GpuSample extends GpuFigures {
  /** Why there is no reading; "" where there is one, and on a machine without GPUs. */
  readonly error: string;
  /** Missing on a machine without GPUs. */
  readonly ageMs?: number;
}

export interface GpuSamplerOptions {
  /** Milliseconds, monotonic. */
  readonly now: () => number;
  /** Milliseconds from the start of a reading in which callers wait for it: less than a scraper waits. */
  readonly waitMs?: number;
}

/** Milliseconds for which a reading is used again. A failing driver is left alone for longer. */
const KEEP_MS = 5_000;
const KEEP_FAILURE_MS = 30_000;
/** Milliseconds after which a reading that has not ended counts as a failure. */
const HUNG_MS = 30_000;

interface Taken {
  readonly figures: GpuFigures | null;
  readonly error: string;
  readonly at: number;
}

/**
 * Answers soon and never fails, whatever the GPUs do. Only one reading is under way at a time, however many ask and
 * however long it hangs. A caller that cannot wait for it gets the one before, with its age.
 */
export function createGpuSampler(
  source: Pick<GpuSource, 'figures'>,
  { now, waitMs = 3_000 }: GpuSamplerOptions,
): () => Promise<GpuSample> {
  let last: Taken | null = null;
  let running: { readonly since: number; readonly waited: Promise<void> } | null = null;

  async function read(): Promise<void> {
    const taken = await source.figures().then(
      (figures) => ({ figures, error: '' }),
      (error: unknown) => ({ figures: null, error: messageChain(error) }),
    );
    last = { ...taken, at: now() };
    running = null;
  }

  const start = (): Promise<void> =>
    new Promise((resolve) => {
      const timer = setTimeout(resolve, waitMs).unref();
      void read().then(() => (clearTimeout(timer), resolve()));
    });

  const isDue = (): boolean => last === null || now() - last.at >= (last.error === '' ? KEEP_MS : KEEP_FAILURE_MS);

  function current(): GpuSample {
    const runningMs = running === null ? 0 : now() - running.since;
    if (last === null || runningMs >= HUNG_MS)
      return { gpus: [], error: `the GPUs have not answered for ${Math.round(runningMs / 1000)} s` };
    const { figures, error, at } = last;
    if (figures === null && error === '') return { gpus: [], error };
    return { gpus: [], ...figures, error, ageMs: Math.max(0, Math.round(now() - at)) };
  }

  return async () => {
    if (running === null && isDue()) running = { since: now(), waited: start() };
    await running?.waited;
    return current();
  };
}
