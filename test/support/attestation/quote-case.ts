import type { QuoteCollateral } from '../../../src/attestation/collateral.ts';
import type { QuoteVerdict } from '../../../src/attestation/dcap/verify-quote.ts';
import { AppraisalError } from '../../../src/lib/errors/appraisal-error.ts';
import { VerificationError, type VerificationCode } from '../../../src/lib/errors/verification-error.ts';
import { collateral, level, NOW, qeIdentity, quote, root, sgxTcbInfo, tcbInfo } from './mini-platform.ts';
import type { Level, QuoteOptions } from './mini-platform.ts';
import { verifyQuote } from './verify-quote.ts';

type Document = Record<string, unknown> | string;

/** A quote and what it is verified with. Whatever a case does not name is genuine. */
export interface Case {
  readonly quote?: QuoteOptions;
  /** The quote is of SGX, version 3, and so are the documents. */
  readonly sgx?: true;
  /** Fields that differ in the TCB info, or its whole text. Signed either way. */
  readonly tcb?: Document;
  /** The only level of the TCB info. */
  readonly level?: Level;
  /** As `tcb`, of the QE identity. */
  readonly qe?: Document;
  /** Collateral replaced after signing. */
  readonly replaced?: Partial<QuoteCollateral>;
  readonly now?: number;
  readonly root?: Uint8Array;
}

export type Outcome = 'accepted' | VerificationCode | `appraisal ${string}`;

export function verify(given: Case = {}): QuoteVerdict {
  const { sgx = false, tcb = {}, qe = {}, replaced = {}, now = NOW } = given;
  const levels = given.level === undefined ? {} : { tcbLevels: [level(given.level)] };
  const documents = {
    tcb: typeof tcb === 'string' ? tcb : (sgx ? sgxTcbInfo : tcbInfo)({ ...levels, ...tcb }),
    qe: typeof qe === 'string' ? qe : qeIdentity({ ...(sgx ? { id: 'QE' } : {}), ...qe }),
  };
  const bytes = quote({ ...(sgx ? { version: 3 } : {}), ...given.quote });
  return verifyQuote(bytes, collateral({ ...documents, changes: replaced }), { now, root: given.root ?? root.der });
}

export function outcomeOf(given: Case): string {
  try {
    verify(given);
  } catch (error) {
    if (error instanceof VerificationError) return error.code;
    if (error instanceof AppraisalError) return `appraisal ${error.code}`;
    throw error;
  }
  return 'accepted';
}

export const setByte =
  (offset: number, value: number) =>
  (bytes: Buffer): void => {
    bytes[offset] = value;
  };

/** Byte `offset` of the TD attributes is another. */
export const attributes = (offset: number, value: number): Case => ({ quote: { body: setByte(120 + offset, value) } });

/** The quote carries this PCK chain, PEM. */
export const carrying = (chain: string): Case => ({ quote: { certification: { type: 5, data: Buffer.from(chain) } } });

/** The quote names its PCK certificate and does not carry it. */
export const NO_PCK_CHAIN: Case = { quote: { certification: { type: 3, data: new Uint8Array(404) } } };

/** Sixteen SVNs of a TCB level: `first`, then `rest`. */
export const svns = (first: number, rest = 0): number[] => [first, ...Array<number>(15).fill(rest)];
