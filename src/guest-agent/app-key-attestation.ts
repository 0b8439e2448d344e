import { Recent } from '../lib/async/recent.ts';
import { forVisitors } from './requester.ts';
import { type KeyAlgorithm, parseKeyAlgorithm } from './key-algorithm.ts';
import type { QuoteAnswer, Quoter } from './quote.ts';
import type { AppSigner } from './sign.ts';

/** Evidence for the public key of Sign. @throws ServiceError INVALID_ARGUMENT for an unknown algorithm */
export type AppKeyAttester = (algorithm: string) => Promise<QuoteAnswer>;

/** The answer is the same for every caller and is reused this long, so that strangers cannot keep the hardware busy. */
const MAX_AGE_MS = 60_000;

export interface AppKeyAttesterOptions {
  readonly quoter: Quoter;
  readonly signer: AppSigner;
  /** Milliseconds, monotonic. */
  readonly now: () => number;
  readonly generation: () => number;
}

export function createAppKeyAttester({ quoter, signer, now, generation }: AppKeyAttesterOptions): AppKeyAttester {
  const recent = (algorithm: KeyAlgorithm): Recent<QuoteAnswer> =>
    new Recent(
      () => quoter.getQuote(appKeyReportData(algorithm, signer.publicKey(algorithm)), forVisitors('application key')),
      { maxAgeMs: MAX_AGE_MS, now, generation },
    );
  const answers = { secp256k1: recent('secp256k1'), ed25519: recent('ed25519') };
  return async (name) => answers[parseKeyAlgorithm(name)].get();
}

const PREFIX: Readonly<Record<KeyAlgorithm, string>> = {
  ed25519: 'dip1::ed25519-pk:',
  secp256k1: 'dip1::secp256k1c-pk:',
};

/** ASCII text, 60 or 64 bytes: the key's kind and its base64url without padding (notes/guest-agent.md section 8). */
export function appKeyReportData(algorithm: KeyAlgorithm, publicKey: Uint8Array): Uint8Array {
  return Buffer.from(PREFIX[algorithm] + Buffer.from(publicKey).toString('base64url'), 'latin1');
}
