import { equalBytes } from '../../lib/encoding/bytes.ts';
import { hex } from '../../lib/encoding/hex.ts';
import { VerificationError } from '../../lib/errors/verification-error.ts';
import type { PckExtension } from '../tdx/pck-extension.ts';
import type { TdReport } from '../tdx/quote.ts';
import type { SgxReport } from '../tdx/sgx-report.ts';
import type { TcbInfo } from './tcb-info.ts';
import { judgementOf } from './tcb-recovery.ts';
import type { TcbJudgement } from './tcb-status.ts';
import { hasModuleIdentity } from './tdx-module.ts';

const COMPONENTS = 16;

/**
 * Finds the TCB level of the platform's versions: step 10 of notes/attestation.md section 6.3. It is the first (highest)
 * level that requires no version above the platform's.
 * @throws VerificationError FMSPC_MISMATCH, TCB_INFO_NOT_FOR_TEE, TCB_COMPONENT_COUNT, TCB_LEVEL_NOT_FOUND
 */
export function judgePlatform(tcbInfo: TcbInfo, pck: PckExtension, report: TdReport | SgxReport): TcbJudgement {
  if (!equalBytes(tcbInfo.fmspc, pck.fmspc))
    throw new VerificationError(
      'FMSPC_MISMATCH',
      `Fmspc mismatch: the collateral is for another kind of machine (FMSPC ${hex(tcbInfo.fmspc)}, not ${hex(pck.fmspc)}): ` +
        'fetch the collateral for this evidence',
    );
  checkKind(tcbInfo, report);
  // Components 0 and 1 are SVN and major version of the TDX module, for which its identity has levels (trap T11).
  const first = report.kind !== 'sgx' && hasModuleIdentity(tcbInfo, report) ? 2 : 0;
  const level = tcbInfo.tcbLevels.find(
    ({ pceSvn, sgxComponents, tdxComponents }) =>
      pck.pceSvn >= pceSvn &&
      reaches(pck.cpuSvn, sgxComponents, 'SGX') &&
      (report.kind === 'sgx' || reaches(report.teeTcbSvn, tdxComponents, 'TDX', first)),
  );
  if (level === undefined) throw new VerificationError('TCB_LEVEL_NOT_FOUND', 'No matching TCB level found');
  return judgementOf(level, tcbInfo.tcbLevels, tcbInfo.issueDate);
}

function checkKind({ id, version }: TcbInfo, report: TdReport | SgxReport): void {
  const fits = report.kind === 'sgx' ? id === 'SGX' && version >= 2 : id === 'TDX' && version >= 3;
  if (!fits)
    throw new VerificationError(
      'TCB_INFO_NOT_FOR_TEE',
      `TCB info "${id}" version ${version} does not judge ${report.kind === 'sgx' ? 'SGX' : 'TDX'}`,
    );
}

function reaches(actual: Uint8Array, required: readonly number[], kind: 'SGX' | 'TDX', first = 0): boolean {
  if (required.length !== COMPONENTS) {
    throw new VerificationError(
      'TCB_COMPONENT_COUNT',
      `${kind} component count mismatch: ${required.length} instead of ${COMPONENTS}`,
    );
  }
  return required.every((svn, i) => i < first || (actual[i] ?? -1) >= svn);
}
