/**
 * What went wrong. `UNREACHABLE`, `TIMEOUT`, `INVALID_ANSWER`, `INVALID_CHALLENGE`, `INVALID_SIGNATURE`, `REFUSED`,
 * `PEER_REFUSED`, `RENEWAL_OVERDUE` and `UNSUPPORTED_RUNTIME` are this client's own codes; others, such as `NOT_READY` or
 * `INVALID_ARGUMENT`, are those of the guest agent.
 */
export type DstackErrorCode =
  | 'UNREACHABLE'
  | 'TIMEOUT'
  | 'INVALID_ANSWER'
  | 'INVALID_CHALLENGE'
  | 'INVALID_SIGNATURE'
  | 'REFUSED'
  | (string & {});

export class DstackError extends Error {
  override readonly name = 'DstackError';

  readonly code: DstackErrorCode;
  /** The code with which the KMS refused the agent, such as `MEASUREMENT_NOT_FOUND`. Absent if the agent names none. */
  declare readonly kmsCode?: string;
  /** A cause that `code` does not tell, such as `NO_LOOKUPS`. Absent if the agent names none. */
  declare readonly reason?: string;

  constructor(code: DstackErrorCode, message: string, options?: ErrorOptions, kmsCode?: string, reason?: string) {
    super(message, options);
    this.code = code;
    if (kmsCode) this.kmsCode = kmsCode;
    if (reason) this.reason = reason;
  }
}
