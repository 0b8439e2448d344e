import type { QuoteCollateral } from '../../../src/attestation/collateral.ts';
import { checkCollateral } from '../../../src/attestation/dcap/checked-collateral.ts';
import {
  lacksPckChain,
  ownChain,
  pckChainRequestOf,
  withPckChain,
} from '../../../src/attestation/dcap/missing-chain.ts';
import { type QuoteVerdict, verifyQuoteWith } from '../../../src/attestation/dcap/verify-quote.ts';
import { parseQuote, type Quote } from '../../../src/attestation/tdx/quote.ts';

/** Verifies a quote with one set of collateral, in the order of `verifyQuoteBytes`, and remembers nothing. */
export function verifyQuote(
  input: Uint8Array | Quote,
  collateral: QuoteCollateral,
  options: { readonly now: number; readonly root: Uint8Array },
): QuoteVerdict {
  const quote = input instanceof Uint8Array ? parseQuote(input) : input;
  const whole = lacksPckChain(quote)
    ? withPckChain(quote, ownChain(pckChainRequestOf(quote), collateral.pckCertificateChain))
    : quote;
  return verifyQuoteWith(checkCollateral(collateral, options), whole, options.now);
}
