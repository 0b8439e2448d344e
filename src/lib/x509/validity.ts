/** Validity of a certificate in unix seconds, both ends included. */
export interface Validity {
  readonly notBefore: number;
  readonly notAfter: number;
}

/** 9999-12-31T23:59:59Z, the last second a certificate can name (RFC 5280 section 4.1.2.5). */
export const LAST_SECOND = 253_402_300_799n;

const NOT_BEFORE_1975 = 157_766_400;
const LIFETIME_SECONDS = 3650 * 86_400;

/** When a certificate with the validity below was made, unix seconds. */
export function madeAt(notAfter: number): number {
  return notAfter - LIFETIME_SECONDS;
}

/** 1975-01-01 to 3650 days after `now` (unix seconds), whole seconds (notes/kms.md section 5). */
export function defaultValidity(now: number): Validity {
  return { notBefore: NOT_BEFORE_1975, notAfter: Math.floor(now) + LIFETIME_SECONDS };
}
