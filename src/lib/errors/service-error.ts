import { DstackError } from './base.ts';

/** The codes a caller can see on the wire, whichever protocol it came through (spec/api.md section 2.1). */
export type ServiceCode =
  | 'UNAUTHORIZED'
  | 'MEASUREMENT_NOT_FOUND'
  | 'KEY_NOT_FOUND'
  | 'INTERNAL_ERROR'
  | 'INVALID_ARGUMENT'
  | 'UNSUPPORTED_PLATFORM'
  | 'RESOURCE_EXHAUSTED'
  | 'DEADLINE_EXCEEDED'
  | 'NOT_READY'
  | 'NOT_FOUND';

/**
 * A refusal whose message is meant for the caller. Anything that is not a ServiceError (or one of the
 * typed errors the error map knows) reaches the caller only as INTERNAL_ERROR with a fixed text.
 */
export class ServiceError extends DstackError<ServiceCode> {}

/** Shorthand for the most common refusal: a request that can never succeed as sent. */
export function invalidArgument(message: string, options?: { readonly cause?: unknown }): ServiceError {
  return new ServiceError('INVALID_ARGUMENT', message, options);
}

/** Plain URLs answer it with `Retry-After` (RFC 6585 section 4). */
export class RateLimitedError extends ServiceError {
  override name = 'ServiceError';
  readonly retryAfterSeconds: number;

  constructor(message: string, retryAfterSeconds: number) {
    super('RESOURCE_EXHAUSTED', message);
    this.retryAfterSeconds = retryAfterSeconds;
  }
}

/** A message above the size limit. Connect and gRPC have a status of their own for it; repeating it does not help. */
export class PayloadTooLargeError extends ServiceError {
  constructor() {
    super('INVALID_ARGUMENT', 'failed to read data: payload too large');
  }
}
