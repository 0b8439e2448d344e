import type { z } from 'zod';
import { pccsPin } from '../../attestation/dcap/pccs-pin.ts';
import { FormatError, tryRead } from '../../lib/errors/format-error.ts';

/** Refinement for the addresses of PCCS servers: a pin that cannot be read is an error. */
export function checkPccsPins(urls: string | readonly string[], context: z.RefinementCtx): void {
  for (const [at, url] of [urls].flat().entries()) {
    const pin = tryRead(() => pccsPin(url));
    if (pin instanceof FormatError)
      context.addIssue({
        code: 'custom',
        path: typeof urls === 'string' || urls.length === 1 ? [] : [at],
        message: pin.message,
      });
  }
}
