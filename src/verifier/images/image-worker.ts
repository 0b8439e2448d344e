// A thread that measures one OS image, and fetches it if necessary.
import { parentPort, workerData } from 'node:worker_threads';
import { AppraisalError } from '../../lib/errors/appraisal-error.js';
import { messageChain } from '../../lib/errors/base.js';
import { NoResponse, UnwantedStatus } from '../../http/client/failures.js';
import { type ImageJob, measureImage, missingChecksums } from './fetch-image.js';
import type { JobResult } from './image-thread.js';
import { WrongFiles } from './wrong-files.js';

const job = workerData as ImageJob;

function failure(error: unknown): JobResult {
  const detail = messageChain(error);
  if (error instanceof AppraisalError)
    return { kind: error instanceof WrongFiles ? 'wrong files' : 'refused', code: error.code, reason: detail };
  const missing = missingChecksums(job);
  const more = missing === null ? '' : `, and ${missing}`;
  if (error instanceof UnwantedStatus)
    return { kind: 'failed', reason: `the image server answered ${error.status}${more}` };
  const reason = error instanceof NoResponse ? 'the image server does not answer' : 'downloading or storing it failed';
  return { kind: 'failed', reason: reason + more, detail };
}

const result = await measureImage(job).then((image): JobResult => ({ kind: 'measured', image }), failure);
parentPort?.postMessage(result);
