import { Worker } from 'node:worker_threads';
import { type AppraisalCode, AppraisalError } from '../../lib/errors/appraisal-error.ts';
import { ImageUnavailable } from '../../lib/errors/policy-error.ts';
import { proxyVariables } from '../../http/client/environment.ts';
import { programPath } from '../../lib/files/program-path.ts';
import type { ImageJob, MeasuredImage } from './fetch-image.ts';
import { WrongFiles } from './wrong-files.ts';

/** What a thread says at its end. */
export type JobResult =
  | { readonly kind: 'measured'; readonly image: MeasuredImage }
  | { readonly kind: 'refused' | 'wrong files'; readonly code: AppraisalCode; readonly reason: string }
  /** `reason` is for the caller. `detail` may have addresses and paths, and is for the log. */
  | { readonly kind: 'failed'; readonly reason: string; readonly detail?: string };

/** Buffers are not counted: a kernel and firmware of 256 MiB each at most. */
const RESOURCE_LIMITS = { maxOldGenerationSizeMb: 128, maxYoungGenerationSizeMb: 32 };

const STOPPING = 'the service stops';

/**
 * Does the job on a thread of its own: hashing an image takes about a second.
 * @param timeoutMs milliseconds after which the thread is ended, whatever it does
 * @param closing ends it too
 * @throws AppraisalError as `measureImage`; PolicyError BACKEND_UNAVAILABLE when the image cannot be had
 */
export async function measureOnThread(job: ImageJob, timeoutMs: number, closing: AbortSignal): Promise<MeasuredImage> {
  if (closing.aborted) throw unavailable(job, STOPPING);
  const env = proxyVariables(process.env);
  const entry = programPath(import.meta.url, 'image-worker.js');
  const worker = new Worker(entry, { workerData: job, resourceLimits: RESOURCE_LIMITS, execArgv: [], env });
  const end = (): void => void worker.terminate();
  const timer = setTimeout(end, timeoutMs);
  closing.addEventListener('abort', end);
  try {
    const result = await new Promise<JobResult>((resolve) => {
      worker.on('message', resolve);
      worker.on('error', (error: Error) =>
        resolve({ kind: 'failed', reason: 'measuring it failed', detail: error.message }),
      );
      worker.on('exit', () => {
        const late = `not done within ${timeoutMs / 1000} seconds`;
        resolve({ kind: 'failed', reason: closing.aborted ? STOPPING : late });
      });
    });
    switch (result.kind) {
      case 'measured':
        return result.image;
      case 'refused':
        throw new AppraisalError(result.code, result.reason);
      case 'wrong files':
        throw new WrongFiles(result.code, result.reason);
      case 'failed':
        throw unavailable(job, result.reason, result.detail);
    }
  } finally {
    clearTimeout(timer);
    closing.removeEventListener('abort', end);
    await worker.terminate();
  }
}

/** @param reason for the caller. `detail` is for the log */
export function unavailable(
  { osImageHash }: Pick<ImageJob, 'osImageHash'>,
  reason: string,
  detail?: string,
): ImageUnavailable {
  const cause = detail === undefined ? undefined : new Error(detail);
  return new ImageUnavailable('BACKEND_UNAVAILABLE', `the KMS cannot get OS image ${osImageHash}: ${reason}`, {
    cause,
    reason,
  });
}
