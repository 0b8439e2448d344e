// A thread that measures one OS image, and fetches it if necessary.
import { parentPort, workerData } from 'node:worker_threads';
import { AppraisalError } from '../../lib/errors/appraisal-error.ts';
import { messageChain } from '../../lib/errors/base.ts';
import { FileError } from '../../lib/files/read-file.ts';
import { NoResponse, UnwantedStatus } from '../../http/client/failures.ts';
import { type ImageJob, measureImage, missingChecksums } from './fetch-image.ts';
import type { JobResult } from './image-thread.ts';
import { WrongFiles } from './wrong-files.ts';

const job = workerData as ImageJob;

function failure(error: unknown): JobResult {
  const detail = messageChain(error);
  if (error instanceof AppraisalError)
    return { kind: error instanceof WrongFiles ? 'wrong files' : 'refused', code: error.code, reason: detail };
  const missing = missingChecksums(job);
  const more = missing === null ? '' : `, and ${missing}`;
  if (error instanceof UnwantedStatus)
    return { kind: 'failed', reason: `the image server answered ${error.status}${more}` };
  return { kind: 'failed', reason: reasonOf(error) + more, detail };
}

function reasonOf(error: unknown): string {
  if (error instanceof NoResponse) return 'the image server does not answer';
  const isOfDisk = error instanceof FileError || (error instanceof Error && 'path' in error);
  return isOfDisk ? 'the image cache cannot be used' : 'downloading or storing it failed';
}

const result = await measureImage(job).then((image): JobResult => ({ kind: 'measured', image }), failure);
parentPort?.postMessage(result);
