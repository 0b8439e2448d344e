/** The statuses that Intel gives TCB levels, least severe first. */
export const LEVEL_STATUSES = [
  'UpToDate',
  'SWHardeningNeeded',
  'ConfigurationNeeded',
  'ConfigurationAndSWHardeningNeeded',
  'OutOfDate',
  'OutOfDateConfigurationNeeded',
  'Revoked',
] as const;

/** The statuses of a quote: those of levels, and two for a TD whose TDX module was updated after its launch. */
export const TCB_STATUSES = [...LEVEL_STATUSES, 'TDRelaunchAdvised', 'TDRelaunchAdvisedConfigurationNeeded'] as const;

export type TcbStatus = (typeof TCB_STATUSES)[number];

/** A status with its date and advisories. */
export interface TcbJudgement {
  readonly status: TcbStatus;
  /**
   * `tcbDate` of the level, unix seconds: no issue disclosed up to then affects the level (Intel PCS API, TCB info).
   * null when it is not a valid time. For merged statuses: the earliest date of those worse than `UpToDate`, or of all
   * if none is worse.
   */
  readonly tcbDate: number | null;
  /** When Intel began to call the level out of date, unix seconds; absent for other statuses and undated levels. */
  readonly outOfDateSince?: number;
  readonly advisoryIds: readonly string[];
}

export function isLevelStatus(text: string): text is TcbStatus {
  return (LEVEL_STATUSES as readonly string[]).includes(text);
}

export const isOutOfDate = (status: string): boolean => status.startsWith('OutOfDate');
export const needsConfiguration = (status: string): boolean => status.includes('Configuration');

/** A TD that should be relaunched was launched out of date, so a list that accepts the latter accepts the former. */
export function acceptsStatus(accepted: readonly string[], status: string): boolean {
  return accepted.includes(status) || accepted.includes(status.replace('TDRelaunchAdvised', 'OutOfDate'));
}

/**
 * Merges the status of a TDX module or quoting enclave into that of its platform (notes/attestation.md section 6.3 step
 * 12). The more severe one counts, but an old component does not hide that the platform needs configuration.
 */
export function mergeStatus(platform: TcbJudgement, component: TcbJudgement): TcbJudgement {
  const worse = TCB_STATUSES.indexOf(component.status) > TCB_STATUSES.indexOf(platform.status) ? component : platform;
  const since = [platform, component].filter(({ status }) => isOutOfDate(status)).map((part) => part.outOfDateSince);
  return {
    status:
      worse.status === 'OutOfDate' && needsConfiguration(platform.status)
        ? 'OutOfDateConfigurationNeeded'
        : worse.status,
    tcbDate: mergeDates(platform, component),
    ...(since.length > 0 && since.every((date) => date !== undefined) ? { outOfDateSince: Math.min(...since) } : {}),
    advisoryIds: [...new Set([...platform.advisoryIds, ...component.advisoryIds])],
  };
}

/** The status of a TD, from that of its TCB at launch (TEE_TCB_SVN) and now (TEE_TCB_SVN2). */
export function statusSinceLaunch(launch: TcbStatus, current: TcbStatus): TcbStatus {
  if (current === 'Revoked') return current;
  if (!isOutOfDate(launch) || isOutOfDate(current)) return launch;
  return [launch, current].some(needsConfiguration) ? 'TDRelaunchAdvisedConfigurationNeeded' : 'TDRelaunchAdvised';
}

/** The earlier date counts, but an `UpToDate` status does not affect the date of one that is not. */
function mergeDates(first: TcbJudgement, second: TcbJudgement): number | null {
  if (first.status === 'UpToDate' && second.status !== 'UpToDate') return second.tcbDate;
  if (second.status === 'UpToDate' && first.status !== 'UpToDate') return first.tcbDate;
  return first.tcbDate === null || second.tcbDate === null ? null : Math.min(first.tcbDate, second.tcbDate);
}
