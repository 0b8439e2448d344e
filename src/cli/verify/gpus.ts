import { VerifyInputError } from '../../lib/errors/verify-input-error.ts';

/** GPUs of one machine are at most 16; the limit only catches typing errors. */
const MAX_COUNT = 64;

/** @returns null without the option @throws VerifyInputError USAGE */
export function gpuCount(text: string | null): number | null {
  if (text === null) return null;
  const count = /^\d{1,2}$/.test(text) ? Number(text) : 0;
  if (count < 1 || count > MAX_COUNT)
    throw new VerifyInputError('USAGE', `--gpus is not a number of 1 to ${MAX_COUNT}`);
  return count;
}
