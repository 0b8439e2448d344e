import type { PckChainRequest } from '../../attestation/collateral.ts';
import { INSTALL_PROVIDER, isChainOf, MAX_CHAIN_LENGTH } from '../../attestation/dcap/missing-chain.ts';
import { requestPckChain } from '../../attestation/dcap/pck-answers.ts';
import { verifyPckPath } from '../../attestation/dcap/quote-signatures.ts';
import type { HttpClient } from '../../http/client/client.ts';
import { CollateralError } from '../../lib/errors/collateral-error.ts';
import { VerificationError } from '../../lib/errors/verification-error.ts';
import { firstDelivered } from './collateral-source.ts';
import { pccsGetter } from './pccs-endpoint.ts';

const REQUEST_MS = 10_000;

/**
 * Checks a PCK chain, but not its revocation, which every quote is checked for.
 * @returns the last unix second at which it is valid
 * @throws CollateralError COLLATERAL_REJECTED
 */
export type AcceptPckChain = (pem: string) => number;

/** Delivers only a chain that was accepted, and whose key signed the QE report. @throws CollateralError */
export type PckSource = (wanted: PckChainRequest) => Promise<string>;

/** Accepts a chain that is valid now under one of the roots, DER. */
export function pckAcceptance(roots: readonly Uint8Array[], clock: () => number): AcceptPckChain {
  return (pem) => {
    let cause: VerificationError | undefined;
    for (const root of roots) {
      try {
        return verifyPckPath(pem, { root, now: clock() }).validUntil;
      } catch (error) {
        if (!(error instanceof VerificationError)) throw error;
        cause ??= error;
      }
    }
    throw new CollateralError('COLLATERAL_REJECTED', 'the PCK certificate does not verify', { cause });
  };
}

export interface PckSourceOptions {
  /** Base addresses, asked in order until one delivers. */
  readonly urls: readonly string[];
  readonly accept: AcceptPckChain;
  readonly http: HttpClient;
  /** Milliseconds to wait for a service that limits the request rate (default 0). */
  readonly waitMs?: number;
  /** Aborts requests in flight. */
  readonly signal?: AbortSignal;
}

/**
 * Asks each PCCS once for the chain of a host. In a service anybody can cause these requests, so by default none waits
 * for a rate limit, and their failures open no circuit breaker.
 */
export function createPckSource({
  urls,
  accept,
  http,
  waitMs = 0,
  signal = new AbortController().signal,
}: PckSourceOptions): PckSource {
  const ask = async (url: string, wanted: PckChainRequest): Promise<string> => {
    const request = { timeoutMs: REQUEST_MS, signals: [signal], rateLimit: { waitMs: waitMs / urls.length } };
    const pem = await requestPckChain(url, wanted, pccsGetter(http, url, { ...request, maxBytes: MAX_CHAIN_LENGTH }));
    if (!isChainOf(wanted, pem))
      throw new CollateralError(
        'COLLATERAL_REJECTED',
        `the quote carries no PCK certificate, and ${new URL(url).host} has that of another machine for its platform id: ${INSTALL_PROVIDER}`,
      );
    accept(pem);
    return pem;
  };
  return (wanted) => firstDelivered(urls, (url) => ask(url, wanted));
}
