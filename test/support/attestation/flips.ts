import { DstackError } from '../../../src/lib/errors/base.ts';
import { remark } from '../remark.ts';

/** All claims of a verdict, as text. */
function claims(verdict: unknown): string {
  return JSON.stringify(verdict, (_, value: unknown) =>
    value instanceof Uint8Array ? Buffer.from(value).toString('hex') : value instanceof Map ? [...value] : value,
  );
}

export interface Outcome {
  /** Offsets whose flip was refused, and offsets whose flip left the claims unchanged. */
  readonly refused: number[];
  readonly same: number[];
}

/**
 * Flips every byte in turn, or every `step`th.
 * @throws when a flip changes the claims of accepted evidence, or causes any error but a refusal
 */
export function flipEach(bytes: Uint8Array, mask: number, verify: (bytes: Uint8Array) => unknown, step = 1): Outcome {
  const genuine = claims(verify(bytes));
  const outcome: Outcome = { refused: [], same: [] };
  const changed = bytes.slice();
  for (let at = 0; at < bytes.length; at += step) {
    changed[at] = (bytes[at] ?? 0) ^ mask;
    try {
      if (claims(verify(changed)) !== genuine) throw new Error(`byte ${at}: accepted with other claims`);
      outcome.same.push(at);
    } catch (error) {
      if (!(error instanceof DstackError)) throw error;
      outcome.refused.push(at);
    }
    changed[at] = bytes[at] ?? 0;
  }
  return outcome;
}

/** Notes what became of each byte. */
export function report(what: string, mask: number, { refused, same }: Outcome): void {
  remark(
    `${what}, each byte ^ 0x${mask.toString(16).padStart(2, '0')}: ${refused.length} refused, ${same.length} with the same claims`,
  );
}
