import type { CollateralRequest } from '../../attestation/collateral.ts';
import type { AcceptedCollateral } from '../../attestation/dcap/accept-collateral.ts';
import { type CollateralCode, CollateralError } from '../../lib/errors/collateral-error.ts';
import { Circuit } from './circuit.ts';
import type { AcceptCollateral, CollateralSource } from './collateral-source.ts';
import { HttpClient } from '../../http/client/client.ts';
import { NoResponse, UnwantedStatus } from '../../http/client/failures.ts';
import { backoff, type BackoffRange } from '../../lib/async/backoff.ts';
import { askPccs } from './pccs-endpoint.ts';
import { SYSTEM_TIMING, type Timing } from '../../lib/async/timing.ts';

const DEFAULT_REQUEST_MS = 10_000;
/** Times every address is tried for one call. */
const ROUNDS = 2;
/** Milliseconds between them. */
const PAUSE: BackoffRange = { first: 500, most: 5_000 };
/** Milliseconds that one call may wait out `Retry-After`, for all addresses together. */
export const RATE_LIMIT_MS = 30_000;

export interface PccsOptions {
  readonly http?: HttpClient;
  /** Base addresses, asked in order until one delivers what is accepted. */
  readonly urls: readonly string[];
  readonly accept: AcceptCollateral;
  /** Milliseconds for one request (default 10 s). */
  readonly requestMs?: number;
  readonly timing?: Timing;
  /** Aborts requests in flight. */
  readonly signal?: AbortSignal;
  /** Called with the outcome of each request; `endpoint` is the index in `urls`, `error` null on success. */
  readonly observe?: (endpoint: number, error: CollateralError | null) => void;
}

/**
 * Fetches collateral from a PCCS or from Intel, anew on each call (notes/attestation.md section 6.6). When `accept`
 * refuses a response, the next address is asked. Addresses that do not answer are skipped for some seconds; when that
 * is all of them the call fails at once.
 * @throws CollateralError from `fetch`: the gravest failure met
 */
export function createPccs({
  urls,
  accept,
  requestMs = DEFAULT_REQUEST_MS,
  timing = SYSTEM_TIMING,
  signal = new AbortController().signal,
  http = new HttpClient(),
  observe = () => undefined,
}: PccsOptions): CollateralSource {
  if (urls.length === 0) throw new TypeError('at least one PCCS address is needed');
  const endpoints = urls.map((url) => ({ url, circuit: new Circuit(timing) }));
  const ask = async (url: string, wanted: CollateralRequest, waitMs: number): Promise<AcceptedCollateral> =>
    accept(await askPccs(url, wanted, { http, waitMs, requestMs, signal }), wanted);
  return {
    async fetch(wanted, check = (accepted) => accepted) {
      const failures: CollateralError[] = [];
      for (let round = 1; round <= ROUNDS && !signal.aborted; round++) {
        // Another address is better than waiting for one that limits the request rate.
        const waitMs = round === 1 ? 0 : RATE_LIMIT_MS / endpoints.length;
        for (const [index, { url, circuit }] of endpoints.entries()) {
          if (!circuit.admits()) continue;
          try {
            const accepted = check(await circuit.call(() => ask(url, wanted, waitMs)));
            observe(index, null);
            return accepted;
          } catch (error) {
            if (!(error instanceof CollateralError)) throw error;
            observe(index, error);
            failures.push(error);
          }
        }
        if (round === ROUNDS || !failures.slice(-endpoints.length).some(mayPass)) break;
        const pauseMs = backoff(round, PAUSE, () => timing.random());
        await timing.sleep(pauseMs, signal).catch(() => undefined);
      }
      throw (
        gravest(failures) ??
        new CollateralError(
          'COLLATERAL_UNAVAILABLE',
          'no collateral service answered lately; they are left alone for some seconds',
        )
      );
    },
  };
}

/** True when the same request may soon succeed. */
function mayPass({ cause }: CollateralError): boolean {
  return (
    cause instanceof NoResponse || (cause instanceof UnwantedStatus && (cause.status >= 500 || cause.status === 429))
  );
}

const GRAVITY: Readonly<Record<CollateralCode, number>> = {
  COLLATERAL_UNAVAILABLE: 0,
  COLLATERAL_ANSWER_INVALID: 1,
  COLLATERAL_REJECTED: 2,
};

/**
 * The failure operators should hear of first; of equally grave ones, the last. A revocation is the gravest, since no
 * response of another service can undo it.
 */
function gravest(failures: readonly CollateralError[]): CollateralError | null {
  const gravity = ({ code, revokedBy }: CollateralError): number => GRAVITY[code] + (revokedBy === null ? 0 : 1);
  return failures.toSorted((a, b) => gravity(a) - gravity(b)).at(-1) ?? null;
}
