import { isBytes } from '../../lib/encoding/bytes.ts';
import { VerificationError } from '../../lib/errors/verification-error.ts';
import { assertAllWithin, earliestEnd } from '../../lib/x509/time-window.ts';
import { parseQuote, type Quote, type TdReport } from '../tdx/quote.ts';
import type { SgxReport } from '../tdx/sgx-report.ts';
import type { CheckedCollateral } from './checked-collateral.ts';
import { checkAttestationKey } from './certified-attestation-key.ts';
import { behindText, platformBehind, quotingEnclaveBehind } from './components-behind.ts';
import type { QeIdentity } from './qe-identity.ts';
import { checkHeader } from './quote-header.ts';
import { checkSignedByKey } from './quote-signatures.ts';
import { checkAttributes } from './td-attributes.ts';
import { judgePlatform } from './tcb-level.ts';
import { mergeStatus, statusSinceLaunch, type TcbJudgement, type TcbStatus } from './tcb-status.ts';
import { judgeTdxModule } from './tdx-module.ts';

/** Date and edition of a TCB status. */
export interface TcbFacts {
  /** As `TcbJudgement.tcbDate`, merged from platform, TDX module and quoting enclave. */
  readonly tcbDate: number | null;
  /** As `TcbJudgement.outOfDateSince`: the earliest of the three. */
  readonly outOfDateSince?: number;
  /** The lower of the numbers of TCB info and QE identity. */
  readonly evaluationDataNumber: number;
  /** The components that are too old for a better status, such as `TDX module SVN 4 < 6`; empty for `UpToDate`. */
  readonly behind: readonly string[];
}

/** Contents of a genuine quote. The caller decides whether the status is acceptable. */
export interface QuoteVerdict {
  /** Merged from platform, TDX module and QE, at launch and now; never Revoked. */
  readonly status: TcbStatus;
  readonly advisoryIds: readonly string[];
  readonly tcb: TcbFacts;
  /** Fields are views into the input. */
  readonly report: TdReport | SgxReport;
  /** 16 bytes. */
  readonly ppid: Uint8Array;
  /** 6 bytes. */
  readonly fmspc: Uint8Array;
  readonly qeStatus: TcbJudgement;
  /** Platform status merged with that of the TDX module. */
  readonly platformStatus: TcbJudgement;
  readonly teeType: 'tdx' | 'sgx';
  /** Quote version: 3, 4 or 5. */
  readonly version: number;
  /** Last unix second at which every certificate, list and document in use is valid. */
  readonly validUntil: number;
}

/**
 * Verifies that a quote is genuine at `now`, by the steps of notes/attestation.md section 6.3. The signatures of the
 * collateral are not verified again, its validity in time is. The quote must carry its PCK chain (`withPckChain`).
 * @param now unix seconds
 * @throws VerificationError with the code of the first check that failed
 * @throws AppraisalError DEBUG_MODE when the quote is genuine but of a debuggable TD or enclave
 */
export function verifyQuoteWith(checked: CheckedCollateral, input: Uint8Array | Quote, now: number): QuoteVerdict {
  assertAllWithin(checked.anchor.windows, now);
  const quote = isBytes(input) ? parseQuote(input) : input;
  const teeType = checkHeader(quote);
  assertAllWithin(checked.windows, now);
  checkQeIdentityKind(checked.qeIdentity, teeType);
  const { pck, qeStatus, attestationKey } = checkAttestationKey(checked, quote.auth, now);
  checkSignedByKey(quote, attestationKey);
  const { report } = quote;
  const behindOf = (body: TdReport | SgxReport): readonly string[] => [
    ...platformBehind(checked.tcbInfo, pck.extension, body),
    ...quotingEnclaveBehind(checked.qeIdentity.tcbLevels, quote.auth.qeReport.isvSvn),
  ];
  const statusOf = (body: TdReport | SgxReport): TcbJudgement => {
    try {
      const platform = judgePlatform(checked.tcbInfo, pck.extension, body);
      const module = body.kind === 'sgx' ? null : judgeTdxModule(checked.tcbInfo, body);
      return module === null ? platform : mergeStatus(platform, module);
    } catch (error) {
      if (!(error instanceof VerificationError) || !error.code.endsWith('TCB_LEVEL_NOT_FOUND')) throw error;
      throw new VerificationError(error.code, error.message + behindText(behindOf(body)));
    }
  };
  const platformStatus = statusOf(report);
  const { status: atLaunch, advisoryIds, ...dates } = mergeStatus(platformStatus, qeStatus);
  const status =
    report.kind === 'sgx' || report.teeTcbSvn2 === null
      ? atLaunch
      : statusSinceLaunch(
          atLaunch,
          mergeStatus(statusOf({ ...report, teeTcbSvn: report.teeTcbSvn2 }), qeStatus).status,
        );
  const behind = status === 'UpToDate' ? [] : behindOf(report);
  if (status === 'Revoked')
    throw new VerificationError('TCB_REVOKED', `TCB status is invalid: Revoked${behindText(behind)}`);
  checkAttributes(report);
  return {
    status,
    advisoryIds,
    tcb: {
      ...dates,
      evaluationDataNumber: Math.min(
        checked.tcbInfo.tcbEvaluationDataNumber,
        checked.qeIdentity.tcbEvaluationDataNumber,
      ),
      behind,
    },
    report,
    // Copies, so that callers cannot change remembered results.
    ppid: pck.extension.ppid.slice(),
    fmspc: pck.extension.fmspc.slice(),
    qeStatus: copyOf(qeStatus),
    platformStatus: copyOf(platformStatus),
    teeType,
    version: quote.header.version,
    validUntil: Math.min(checked.validUntil, earliestEnd(pck.windows)),
  };
}

function copyOf(judgement: TcbJudgement): TcbJudgement {
  return { ...judgement, advisoryIds: [...judgement.advisoryIds] };
}

/** Last part of step 4: each TEE has its own quoting enclave. */
function checkQeIdentityKind({ id, version }: QeIdentity, teeType: 'tdx' | 'sgx'): void {
  const fits = teeType === 'tdx' ? id === 'TD_QE' && (version === 2 || version === 3) : id === 'QE' && version === 2;
  if (!fits)
    throw new VerificationError(
      'QE_IDENTITY_NOT_FOR_TEE',
      `Unsupported QE Identity id/version for ${teeType}: "${id}" version ${version}`,
    );
}
