import { AppraisalError } from '../../lib/errors/appraisal-error.ts';

/**
 * The archive or folder is damaged, or holds another image than the one named. Another copy may be right, so this says
 * nothing about the image or the evidence.
 */
export class WrongFiles extends AppraisalError {
  override name = 'AppraisalError';
}

export function damaged(detail: string, cause?: unknown): WrongFiles {
  return new WrongFiles('IMAGE_NOT_VERIFIABLE', detail, { cause });
}
