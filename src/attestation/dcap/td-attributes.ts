import { isAllZero } from '../../lib/encoding/bytes.ts';
import { hex } from '../../lib/encoding/hex.ts';
import { AppraisalError } from '../../lib/errors/appraisal-error.ts';
import { VerificationError } from '../../lib/errors/verification-error.ts';
import type { TdReport } from '../tdx/quote.ts';
import { isDebugEnclave, type SgxReport } from '../tdx/sgx-report.ts';

const bits = (...numbers: number[]): bigint => numbers.reduce((mask, bit) => mask | (1n << BigInt(bit)), 0n);

// Intel TDX module ABI, document 348551-008, table 3.23 (trap T10).
const DEBUG = bits(0);
/** The guest gets no exception (#VE) for pages the host took away. */
const SEPT_VE_DISABLE = bits(28);
/** ICSSD (16), bits set aside for features that only add protection (18 to 22), LASS, PKS, KL, TPA, PERFMON. */
const HARMLESS = bits(16, 18, 19, 20, 21, 22, 27, 30, 31, 62, 63);
const UNSAFE = [
  [bits(4, 5, 6), 'TD_PROFILING_ENABLED', 'profiling is enabled: the host can observe this TD'],
  [bits(17), 'TD_SERVICE_TD_BOUND', 'SERVTD_EXT is set: service TDs can be bound to this TD'],
  [bits(29), 'TD_MIGRATABLE', 'MIGRATABLE is set: the memory of this TD can be moved to another machine'],
] as const;
const DEFINED = UNSAFE.reduce((all, [mask]) => all | mask, DEBUG | SEPT_VE_DISABLE | HARMLESS);

/**
 * Checks that the guest runs in a mode that protects its memory: step 13 of notes/attestation.md section 6.3.
 * @throws VerificationError TD_RESERVED_ATTRIBUTES, TD_PROFILING_ENABLED, TD_MIGRATABLE, TD_SEPT_VE_NOT_DISABLED,
 *   TD_SERVICE_TD_BOUND
 * @throws AppraisalError DEBUG_MODE for genuine evidence of a guest whose memory the host can read
 */
export function checkAttributes(report: TdReport | SgxReport): void {
  if (report.kind === 'sgx') {
    if (isDebugEnclave(report)) throw debugMode();
    return;
  }
  const { tdAttributes } = report;
  const attributes = new DataView(tdAttributes.buffer, tdAttributes.byteOffset, 8).getBigUint64(0, true);
  if ((attributes & DEBUG) !== 0n) throw debugMode();
  if ((attributes & ~DEFINED) !== 0n) throw reserved(tdAttributes);
  for (const [mask, code, reason] of UNSAFE) if ((attributes & mask) !== 0n) throw new VerificationError(code, reason);
  if ((attributes & SEPT_VE_DISABLE) === 0n)
    throw new VerificationError('TD_SEPT_VE_NOT_DISABLED', 'SEPT_VE_DISABLE is not set');
  if (report.mrServiceTd !== null && !isAllZero(report.mrServiceTd)) {
    throw new VerificationError('TD_SERVICE_TD_BOUND', 'a service TD is bound to this TD');
  }
}

function debugMode(): AppraisalError {
  return new AppraisalError('DEBUG_MODE', 'Debug mode is not allowed');
}

function reserved(attributes: Uint8Array): VerificationError {
  return new VerificationError('TD_RESERVED_ATTRIBUTES', `reserved TD attributes are set: ${hex(attributes)}`);
}
