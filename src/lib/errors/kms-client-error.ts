import { DstackError } from './base.ts';

export type KmsClientCode =
  /** No connection, no response in time, or the connection broke. */
  | 'KMS_UNREACHABLE'
  /** The server is not the KMS that was asked for: chain, host name, usage, root pin, missing or bad attestation. */
  | 'KMS_NOT_TRUSTED'
  /** The KMS answered, with a refusal; its text is in the message. */
  | 'KMS_REFUSED'
  /** The response of the KMS is malformed. */
  | 'KMS_ANSWER_INVALID';

/** A call to a KMS failed. `kmsCode` is the code of the KMS's refusal, or null if neither it nor its status names one. */
export class KmsClientError extends DstackError<KmsClientCode> {
  readonly kmsCode: string | null;

  constructor(
    code: KmsClientCode,
    message: string,
    options?: { readonly cause?: unknown; readonly kmsCode?: string | null },
  ) {
    super(code, message, options);
    this.kmsCode = options?.kmsCode ?? null;
  }
}

/** The code of the KMS's refusal behind `error`, if it has the form of a code. */
export function kmsCodeOf(error: unknown): string | undefined {
  let at = error;
  for (let depth = 0; at instanceof Error && depth < 16; depth++, at = at.cause)
    if (at instanceof KmsClientError) return /^[A-Z_]{1,64}$/.exec(at.kmsCode ?? '')?.[0];
  return undefined;
}
