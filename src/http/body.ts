import type { Shares } from './caller/shares.ts';
import { ByteWriter } from '../lib/encoding/byte-writer.ts';
import { PayloadTooLargeError, ServiceError } from '../lib/errors/service-error.ts';
import type { BodyClaim } from './body-claim.ts';
import type { Call } from './call.ts';
import type { HttpRequest } from './connection.ts';
import { Http2Request } from './http2-messages.ts';

export const NO_BODY = new Uint8Array(0);

export interface BodyLimits {
  /**
   * Budget in bytes for all bodies in memory: requests that are arriving or not answered yet, and unread HTTP/2
   * answers.
   */
  readonly shares: Shares;
  /** Largest body in bytes, for methods without a limit of their own. */
  readonly size: number;
  /** Milliseconds an HTTP/2 body may take to arrive. */
  readonly arrivalMs: number;
  /** Runs `work`, the decoding of a large body, when it is the sender's turn: it can block the event loop for 50 ms. */
  readonly inTurn: (claim: BodyClaim, work: () => void) => void;
  /** Milliseconds a body may wait for that turn. */
  readonly turnMs: number;
}

/**
 * Reads the body of a request. It rejects as soon as a limit is passed or the client breaks off. What arrives later is
 * discarded, so that a client that sends before it reads still gets its answer. The bytes read count against the budget
 * until the call is settled.
 * @throws ServiceError INVALID_ARGUMENT (too large, broken off), RESOURCE_EXHAUSTED (budget) or DEADLINE_EXCEEDED
 */
export async function readBody(
  request: HttpRequest,
  call: Call,
  size: number,
  limits: BodyLimits,
): Promise<Uint8Array> {
  if (!hasBody(request)) return NO_BODY;
  // No later event reports a client that left before anybody read, e.g. while its evidence was verified.
  if (request.destroyed) throw brokenOff();
  if (Number(request.headers['content-length'] ?? 0) > size) {
    request.resume();
    throw new PayloadTooLargeError();
  }
  const claim = call.claimBody(limits.shares);
  const body = await new Promise<Uint8Array>((done, fail) =>
    collect(request, claim, size, limits.arrivalMs, done, fail),
  );
  if (claim.isLarge) await awaitTurn(call, claim, limits);
  return body;
}

/** Rejects for a call that is over by its turn, so a flood ends with its clients. */
export function awaitTurn(call: Call, claim: BodyClaim, limits: BodyLimits): Promise<void> {
  const { promise, resolve, reject } = Promise.withResolvers<void>();
  // Emptied at the deadline, because the queue would keep the request in memory.
  const waiting = [call];
  const timer = setTimeout(() => {
    waiting.pop();
    reject(new ServiceError('DEADLINE_EXCEEDED', 'too many large requests wait to be decoded'));
  }, limits.turnMs).unref();
  limits.inTurn(claim, () => {
    clearTimeout(timer);
    const next = waiting.pop();
    if (next?.settled || next?.response.destroyed) reject(brokenOff());
    else resolve();
  });
  return promise;
}

function hasBody(request: HttpRequest): boolean {
  const length = request.headers['content-length'];
  if (length !== undefined) return length !== '0';
  return isHttp2(request) ? !request.stream.endAfterHeaders : request.headers['transfer-encoding'] !== undefined;
}

export function isHttp2(request: HttpRequest): request is Http2Request {
  return request instanceof Http2Request;
}

function collect(
  request: HttpRequest,
  claim: BodyClaim,
  limit: number,
  arrivalMs: number,
  done: (body: Uint8Array) => void,
  fail: (error: ServiceError) => void,
): void {
  let first: Uint8Array = NO_BODY;
  /** From the second piece on. A list of small pieces would take many times the bytes that are claimed. */
  let joined: ByteWriter | null = null;
  let size = 0;
  let isOpen = true;
  let timer: NodeJS.Timeout | null = null;

  /** Only the first outcome counts. @param error null when the whole body has arrived */
  const finish = (error: ServiceError | null): void => {
    if (!isOpen) return;
    const body = joined?.view() ?? first;
    isOpen = false;
    first = NO_BODY;
    joined = null;
    if (timer !== null) clearTimeout(timer);
    if (error === null) done(body);
    else fail(error);
  };
  const add = (chunk: Buffer): void => {
    if (!isOpen) return;
    if (size + chunk.length > limit) finish(new PayloadTooLargeError());
    else if (!claim.add(chunk.length)) finish(noRoom());
    else {
      if (size === 0) first = chunk;
      else (joined ??= new ByteWriter().raw(first)).raw(chunk);
      size += chunk.length;
    }
  };
  // Every HTTP/2 request emits 'close', usually after its body was read; `isOpen` tells the two cases apart.
  const left = (): void => {
    if (isOpen) finish(brokenOff());
  };

  if (!claim.add(0)) {
    request.resume();
    finish(noRoom());
    return;
  }
  if (!isHttp2(request)) {
    request
      .on('data', add)
      .on('end', () => finish(null))
      .on('error', left);
    return;
  }
  // A stream that is reset also ends.
  const { stream } = request;
  const ended = (): void => (stream.aborted ? left() : finish(null));
  if (stream.readableEnded) {
    ended();
    return;
  }
  stream.on('data', add).on('end', ended).on('close', left);
  const late = (): void =>
    finish(new ServiceError('DEADLINE_EXCEEDED', 'failed to read data: the request did not arrive in time'));
  // Node keeps the list of unreferenced timers; it would otherwise build a new one for each request.
  timer = setTimeout(late, arrivalMs).unref();
}

function brokenOff(): ServiceError {
  return new ServiceError('INVALID_ARGUMENT', 'failed to read data: the request broke off');
}

export function noRoom(): ServiceError {
  return new ServiceError('RESOURCE_EXHAUSTED', 'too many requests in progress');
}
