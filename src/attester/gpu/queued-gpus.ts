import type { GpuSource } from '../../attestation/evidence/gpu-source.ts';
import { hex } from '../../lib/encoding/hex.ts';
import type { QuoteService } from '../quote-service.ts';

/**
 * Lets the GPUs sign one nonce at a time, for callers in turn and within their deadlines.
 * @param queue not that of the machine's evidence, so that slow GPUs delay no quote
 */
export function queuedGpus(source: GpuSource, queue: QuoteService): GpuSource {
  return {
    collect(nonce, options) {
      const own = Uint8Array.from(nonce);
      return queue.ask({ key: hex(own), task: () => source.collect(own) }, options);
    },
    bootRecord: () => source.bootRecord(),
    figures: () => source.figures(),
  };
}
