import { AppraisalError } from '../lib/errors/appraisal-error.ts';
import { DstackError, joinMessages } from '../lib/errors/base.ts';
import { type CollateralCode, NoLookups } from '../lib/errors/collateral-error.ts';
import { type EvidenceSourceCode, EvidenceSourceError } from '../lib/errors/evidence-source-error.ts';
import { type KmsClientCode, kmsCodeOf } from '../lib/errors/kms-client-error.ts';
import { ImageUnavailable, MalformedRules, type PolicyCode, PolicyError } from '../lib/errors/policy-error.ts';
import { PayloadTooLargeError, type ServiceCode, ServiceError } from '../lib/errors/service-error.ts';
import { VerificationError } from '../lib/errors/verification-error.ts';

const OUTAGES: ReadonlySet<string> = new Set<PolicyCode | CollateralCode | KmsClientCode>([
  'BACKEND_UNAVAILABLE',
  'BACKEND_CHAIN_UNAVAILABLE',
  'EPOCH_NOT_HELD',
  'COLLATERAL_UNAVAILABLE',
  'KMS_UNREACHABLE',
]);

/** An error code of the Connect protocol, as written in answers (https://connectrpc.com/docs/protocol#error-codes). */
export type ConnectCode = (typeof WIRE)[ServiceCode]['connectCode'];

/** A failed call as every door shows it. */
export interface WireError {
  readonly code: ServiceCode;
  /** For the caller; never names anything internal. */
  readonly message: string;
  /** The code with which a KMS refused the agent that answers. */
  readonly kmsCode?: string | undefined;
  /** Names a cause that a client acts on, and that `code` does not tell. */
  readonly reason?: 'SESSION_NOT_BOUND' | 'NO_LOOKUPS' | undefined;
  readonly connectCode: ConnectCode;
  /** Status over Connect and on plain URLs; prpc has the statuses of its mount. */
  readonly httpStatus: number;
}

/** Text sent to the caller for internal errors. */
export const INTERNAL_ERROR_TEXT = 'internal error';

/** Longest text sent, in UTF-16 units: over gRPC it travels in a header. */
const MAX_TEXT = 2048;

const MAX_LINKS = 16;

/** The HTTP statuses are those of the Connect protocol (https://connectrpc.com/docs/protocol#error-codes). */
const WIRE = {
  UNAUTHORIZED: { connectCode: 'unauthenticated', httpStatus: 401 },
  MEASUREMENT_NOT_FOUND: { connectCode: 'permission_denied', httpStatus: 403 },
  KEY_NOT_FOUND: { connectCode: 'not_found', httpStatus: 404 },
  INTERNAL_ERROR: { connectCode: 'internal', httpStatus: 500 },
  INVALID_ARGUMENT: { connectCode: 'invalid_argument', httpStatus: 400 },
  UNSUPPORTED_PLATFORM: { connectCode: 'failed_precondition', httpStatus: 400 },
  RESOURCE_EXHAUSTED: { connectCode: 'resource_exhausted', httpStatus: 429 },
  DEADLINE_EXCEEDED: { connectCode: 'deadline_exceeded', httpStatus: 504 },
  NOT_READY: { connectCode: 'unavailable', httpStatus: 503 },
  NOT_FOUND: { connectCode: 'unimplemented', httpStatus: 501 },
} as const satisfies Record<ServiceCode, unknown>;

const EVIDENCE_SOURCE: Readonly<Record<EvidenceSourceCode, ServiceCode>> = {
  DEVICE_ABSENT: 'INTERNAL_ERROR',
  DEVICE_BUSY: 'RESOURCE_EXHAUSTED',
  DEVICE_FAILED: 'INTERNAL_ERROR',
  DEVICE_TIMEOUT: 'DEADLINE_EXCEEDED',
  NOT_THIS_PLATFORM: 'UNSUPPORTED_PLATFORM',
};

/** Existing clients see the text of a chain outage and of a missing epoch; that of other outages may name the policy service. */
const POLICY: Readonly<Record<PolicyCode, ServiceCode | null>> = {
  NOT_REGISTERED: 'MEASUREMENT_NOT_FOUND',
  BACKEND_CHAIN_UNAVAILABLE: 'INTERNAL_ERROR',
  EPOCH_NOT_HELD: 'INTERNAL_ERROR',
  BACKEND_UNAVAILABLE: null,
  BACKEND_ANSWER_INVALID: null,
};

/**
 * The part of `error` that the caller sees (spec/api.md section 2.1). Depends on error classes and codes alone.
 * @param showCauses for callers inside the machine, and administrators: also the causes of internal errors
 */
export function toWireError(error: unknown, showCauses = false): WireError {
  const code = serviceCode(error);
  const message = (code !== null || showCauses ? visibleText(error, showCauses) : '') || INTERNAL_ERROR_TEXT;
  const known = code ?? 'INTERNAL_ERROR';
  const status = WIRE[statusCode(error, known)];
  const kmsCode = showCauses ? kmsCodeOf(error) : undefined;
  const reason = reasonCode(error, showCauses);
  // A text that quotes part of a request can hold half a surrogate pair, which no header can carry.
  return { code: known, message: message.toWellFormed(), kmsCode, reason, ...status };
}

function reasonCode(error: unknown, showCauses: boolean): WireError['reason'] {
  if (error instanceof AppraisalError && error.code === 'SESSION_NOT_BOUND') return error.code;
  if (!showCauses) return undefined;
  for (let link = error, depth = 0; link instanceof Error && depth < MAX_LINKS; link = link.cause, depth++)
    if (link instanceof NoLookups) return 'NO_LOOKUPS';
  return undefined;
}

/** The code whose status is sent. Generated clients decide by the status alone whether to retry. */
function statusCode(error: unknown, code: ServiceCode): ServiceCode {
  if (error instanceof PayloadTooLargeError) return 'RESOURCE_EXHAUSTED';
  return code === 'INTERNAL_ERROR' && isOutage(error) ? 'NOT_READY' : code;
}

/** null for an internal error: the caller learns only that the call failed. */
function serviceCode(error: unknown): ServiceCode | null {
  if (error instanceof ServiceError) return error.code;
  if (error instanceof AppraisalError && error.code === 'MEASUREMENT_NOT_LISTED') return 'MEASUREMENT_NOT_FOUND';
  if (error instanceof VerificationError || error instanceof AppraisalError) return 'UNAUTHORIZED';
  if (error instanceof ImageUnavailable || error instanceof MalformedRules) return 'INTERNAL_ERROR';
  if (error instanceof PolicyError) return POLICY[error.code];
  if (error instanceof EvidenceSourceError) {
    const code = EVIDENCE_SOURCE[error.code];
    return code === 'INTERNAL_ERROR' ? null : code;
  }
  return null;
}

/**
 * The chain of texts, outermost first (notes/prpc.md section 8), up to the first error that is not meant for the caller.
 * Messages of libraries are for nobody: they may quote what they were given, such as a key.
 */
function visibleText(error: unknown, showCauses: boolean): string {
  const isVisible = (link: unknown): link is Error =>
    showCauses
      ? link instanceof DstackError || isSystemError(link)
      : link instanceof DstackError && serviceCode(link) !== null;
  const parts: string[] = [];
  let at = error;
  for (let depth = 0; isVisible(at) && depth < MAX_LINKS; depth++) {
    parts.push(at.message);
    at = at.cause;
  }
  const text = joinMessages(parts);
  // Never cut a surrogate pair in two: half of one has no UTF-8 form.
  return text.length <= MAX_TEXT ? text : `${text.slice(0, MAX_TEXT - 3).replace(/[\ud800-\udbff]$/, '')}...`;
}

/** An error of the operating system; its message names the call and its address or path. */
function isSystemError(error: unknown): boolean {
  return error instanceof Error && 'syscall' in error && 'errno' in error;
}

/** True when the error or one of its causes is an unavailable dependency: a retry, or another replica, may succeed. */
function isOutage(error: unknown): boolean {
  let at = error;
  for (let depth = 0; at instanceof Error && depth < 16; depth++, at = at.cause)
    if (at instanceof DstackError && OUTAGES.has(at.code)) return true;
  return false;
}
