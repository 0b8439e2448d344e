import { DstackError } from './base.ts';

export type CollateralCode =
  /** No service delivered it: no connection, no response in time, or a refusal. */
  | 'COLLATERAL_UNAVAILABLE'
  /** The response is not collateral: too long or unreadable. */
  | 'COLLATERAL_ANSWER_INVALID'
  /** It is readable but not valid: forged, expired, or for another platform. The cause says which. */
  | 'COLLATERAL_REJECTED';

/** Collateral is not available. Says nothing about the evidence it was needed for. */
export class CollateralError extends DstackError<CollateralCode> {
  /**
   * DER of the genuine revocation list that names a certificate the collateral rests on; null for every other reason.
   */
  readonly revokedBy: Uint8Array | null;

  constructor(
    code: CollateralCode,
    message: string,
    { revokedBy = null, ...options }: { readonly cause?: unknown; readonly revokedBy?: Uint8Array | null } = {},
  ) {
    super(code, message, options);
    this.revokedBy = revokedBy;
  }
}

/** This process asks no vendor's service, so waiting does not help. */
export class NoLookups extends CollateralError {
  /** Callers of the libraries know only this name. */
  override name = 'CollateralError';
}
