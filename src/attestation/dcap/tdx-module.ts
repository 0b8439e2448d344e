import { equalBytes } from '../../lib/encoding/bytes.ts';
import { VerificationError } from '../../lib/errors/verification-error.ts';
import type { TdReport } from '../tdx/quote.ts';
import { maskedEqual } from './masked-equal.ts';
import type { TcbInfo, TdxModule, TdxModuleIdentity } from './tcb-info.ts';
import { judgementOf } from './tcb-recovery.ts';
import type { TcbJudgement } from './tcb-status.ts';

/**
 * Checks that Intel signed the TDX module, and finds its TCB level: step 11 of notes/attestation.md section 6.3.
 * @returns the status of the module's own level, or null where only the base module of the TCB info applies
 * @throws VerificationError with one of the TDX_MODULE_… codes
 */
export function judgeTdxModule(tcbInfo: TcbInfo, report: TdReport): TcbJudgement | null {
  if (tcbInfo.tdxModule === null)
    throw new VerificationError('TDX_MODULE_MISSING', 'the TCB info does not describe the TDX module');
  const [isvSvn = 0] = report.teeTcbSvn;
  const identity = hasModuleIdentity(tcbInfo, report) ? moduleIdentity(tcbInfo, report) : null;
  if (identity === undefined)
    throw new VerificationError(
      'TDX_MODULE_IDENTITY_NOT_FOUND',
      `the TCB info does not know TDX module ${moduleId(report)}`,
    );
  checkModule(report, identity ?? tcbInfo.tdxModule);
  if (identity === null) return null;
  const level = identity.tcbLevels.find((candidate) => isvSvn >= candidate.isvSvn);
  if (level === undefined) {
    throw new VerificationError(
      'TDX_MODULE_TCB_LEVEL_NOT_FOUND',
      `no level of TDX module ${identity.id} for ISV SVN ${isvSvn}`,
    );
  }
  return judgementOf(level, identity.tcbLevels, tcbInfo.issueDate);
}

/** True where the module is judged by the identity of its major version, and not by the levels of the platform. */
export function hasModuleIdentity({ tdxModuleIdentities }: TcbInfo, { teeTcbSvn }: TdReport): boolean {
  return teeTcbSvn[1] !== 0 && tdxModuleIdentities.length > 0;
}

/** The identity of the module's major version, if the TCB info has it. */
export function moduleIdentity({ tdxModuleIdentities }: TcbInfo, report: TdReport): TdxModuleIdentity | undefined {
  const id = moduleId(report);
  return tdxModuleIdentities.find((candidate) => candidate.id.toUpperCase() === id);
}

function moduleId({ teeTcbSvn: [, majorVersion = 0] }: TdReport): string {
  return `TDX_${majorVersion.toString(16).padStart(2, '0').toUpperCase()}`;
}

function checkModule(report: TdReport, expected: TdxModule): void {
  if (!equalBytes(report.mrSignerSeam, expected.mrSigner)) {
    throw new VerificationError('TDX_MODULE_MRSIGNER_MISMATCH', 'the TDX module is not signed by the expected signer');
  }
  const outsideMask = report.seamAttributes.some((byte, i) => (byte & ~(expected.attributesMask[i] ?? 0)) !== 0);
  if (outsideMask || !maskedEqual(report.seamAttributes, expected.attributes, expected.attributesMask)) {
    throw new VerificationError('TDX_MODULE_ATTRIBUTES_MISMATCH', 'the TDX module has other attributes than expected');
  }
}
