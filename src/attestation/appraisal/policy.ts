import { TCB_STATUSES } from '../dcap/tcb-status.ts';

/** Accepted values, lower-case hex as in BootInfo; null accepts any value. */
export interface MeasurementLists {
  /** 32 bytes each. */
  readonly osImageHash: readonly string[] | null;
  readonly mrSystem: readonly string[] | null;
  readonly mrAggregated: readonly string[] | null;
  readonly deviceId: readonly string[] | null;
}

/** Requirements that genuine evidence must meet to be accepted. */
export interface AppraisalPolicy {
  /** TCB statuses accepted without a time limit, on platforms that have one. */
  readonly acceptedTcbStatuses: readonly string[];
  /**
   * Grace period to install updates: seconds for which a status that is not listed is accepted too; 0 for none. They
   * count from the day the TCB level fell out of date, for other statuses from its `tcbDate`. `Revoked` and a status
   * without a date get no grace period. Advisories are judged all the same.
   */
  readonly tcbGraceSeconds: number;
  /** Advisories accepted with a status other than UpToDate; `any` accepts all of them. */
  readonly acceptedAdvisoryIds: readonly string[] | 'any';
  /** Lowest accepted `tcbEvaluationDataNumber` of the collateral; 0 for any. */
  readonly minimumTcbEvaluationNumber: number;
  readonly measurements: MeasurementLists;
  /** Accepts enclaves whose operator can read their memory. Never use it for anything that holds a real key. */
  readonly insecureAllowDebug: boolean;
}

export const ANY_MEASUREMENT: MeasurementLists = {
  osImageHash: null,
  mrSystem: null,
  mrAggregated: null,
  deviceId: null,
};

/** The safe policy: nothing relaxed. The release policy decides which measurements get keys. */
export const STRICT_POLICY: AppraisalPolicy = {
  acceptedTcbStatuses: ['UpToDate'],
  tcbGraceSeconds: 0,
  acceptedAdvisoryIds: [],
  minimumTcbEvaluationNumber: 0,
  measurements: ANY_MEASUREMENT,
  insecureAllowDebug: false,
};

/**
 * For callers that report the firmware and leave it to others: accepts any status and advisory that the vendor
 * has not revoked.
 */
export const ANY_TCB: Pick<AppraisalPolicy, 'acceptedTcbStatuses' | 'acceptedAdvisoryIds'> = {
  acceptedTcbStatuses: TCB_STATUSES,
  acceptedAdvisoryIds: 'any',
};
