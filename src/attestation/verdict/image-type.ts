import { AppraisalError } from '../../lib/errors/appraisal-error.js';
import { DstackError, messageChain } from '../../lib/errors/base.js';
import type { ImageRules } from '../appraisal/known-images.js';
import { checkOf, type Findings, isEnclave } from './check.js';
import type { Check } from './verdict.js';

/**
 * Adds whether the verified image is one for development, which lets the host log in. Only its files say so. They are
 * asked for even if the launch was verified without them, because the host chooses whether its evidence describes the image.
 */
export async function withImageType(machine: Findings, images: ImageRules): Promise<Findings> {
  const { checks, details } = machine;
  const { value: hash } = checkOf(checks, 'os-image-hash');
  if (typeof hash !== 'string' || isEnclave(checks)) return machine;
  const found = (tier: Check['tier'], value: string | null, refusal: Check['refusal'] = null): Findings => ({
    ...machine,
    checks: [...checks, { name: 'image-type', tier, value, refusal }],
  });
  try {
    const isForDevelopment = (await images.isForDevelopment?.(hash)) ?? null;
    if (isForDevelopment === null) return machine;
    return isForDevelopment ? found('warning', 'development') : found('affirming', 'production');
  } catch (error) {
    if (!(error instanceof DstackError)) throw error;
    if (error instanceof AppraisalError && error.code === 'IMAGE_HASH_MISMATCH')
      return found('contraindicated', null, error);
    return { ...found('none', null), details: { ...details, imageType: messageChain(error) } };
  }
}
