import { join } from 'node:path';
import { EvidenceSourceError } from '../lib/errors/evidence-source-error.ts';
import type { NativeBinding } from '../native/binding.ts';
import { RUNTIME_IMR } from '../attestation/event-log/runtime-event.ts';
import type { Attestation, RuntimeEvent } from '../attestation/evidence/attestation.ts';
import type { EvidenceSource } from '../attestation/evidence/evidence-source.ts';
import { exists } from './device-file.ts';
import { attestationOf, createDeviceSource } from './device-source.ts';
import {
  RUNTIME_EVENT_PATHS,
  createRuntimeEventLog,
  type RuntimeEventLog,
  type RuntimeEventPaths,
} from './runtime-events.ts';
import { createSteadyLook, fullEventLog, readBootEvents, rtmr3Agrees } from './tdx-logs.ts';
import { createTdxQuoter } from './tdx-quote.ts';
import { checkOverride, type TsmPaths } from './tsm-entry.ts';

export interface TdxPaths {
  readonly tsm: TsmPaths;
  /** `/dev/tdx_guest`. */
  readonly tdxGuest: string;
  /** Names the vsock port of the host's quote generation service. */
  readonly qgsConfig: string;
  readonly rtmrSysfs: string;
  /** Value of `DCAP_TDX_RTMR_SYSFS_PATH`, or null when it is not set. */
  readonly rtmrSysfsOverride: string | null;
  /** Boot event log; `DSTACK_CCEL_FILE` overrides it. */
  readonly ccel: string;
  readonly runtimeEvents: RuntimeEventPaths;
}

export const TDX_PATHS: TdxPaths = {
  tsm: { base: '/sys/kernel/config/tsm/report', entryName: 'com.intel.dcap', override: null },
  tdxGuest: '/dev/tdx_guest',
  qgsConfig: '/etc/tdx-attest.conf',
  rtmrSysfs: '/sys/devices/virtual/misc/tdx_guest/measurements',
  rtmrSysfsOverride: null,
  ccel: '/sys/firmware/acpi/tables/data/CCEL',
  runtimeEvents: RUNTIME_EVENT_PATHS,
};

/** Milliseconds. */
export const TDX_TIMES = {
  /** Pauses of the quote procedure (notes/attestation.md section 1.1). */
  busyWaitMs: 1_000,
  pollIntervalMs: 10,
  generationWaitMs: 5_000,
  /** One quote, its pauses included. */
  quoteDeadlineMs: 60_000,
  /** Where there is configfs-tsm too: the time for a quote over vsock, and the pause in using vsock after a failure. */
  vsockAttemptMs: 5_000,
  vsockRetryMs: 60_000,
  /** A caller's wait, from its request to the attestation. */
  attestDeadlineMs: 120_000,
  extendDeadlineMs: 5_000,
  /** How long another process may hold the event lock. */
  lockDeadlineMs: 30_000,
  /** How long an emission may wait for those before it. */
  emitTurnDeadlineMs: 60_000,
};
export type TdxTimes = Readonly<typeof TDX_TIMES>;

export interface TdxDeviceOptions {
  readonly native: NativeBinding;
  readonly paths: TdxPaths;
  readonly times: TdxTimes;
  /** `vm_config` of the system configuration, unchanged; "" when there is none. */
  readonly config: string;
  /** Requests that may wait for the device while it serves another. */
  readonly maxWaiting: number;
}

/**
 * The run-time events of a TDX guest, measured in RTMR3.
 * @param extend calls its second argument, which extends RTMR3, then extends any other register that measures the event
 */
export function createTdxEventLog(
  options: TdxDeviceOptions,
  extend: (event: RuntimeEvent, rtmr3: () => Promise<void>) => Promise<void>,
): RuntimeEventLog {
  const { native, paths, times, maxWaiting } = options;
  return createRuntimeEventLog({
    native,
    paths: paths.runtimeEvents,
    extend: (digest, event) => extend(event, () => extendRtmr(options, RUNTIME_IMR, digest)),
    lockDeadlineMs: times.lockDeadlineMs,
    turnDeadlineMs: times.emitTurnDeadlineMs,
    maxWaiting,
  });
}

/** Evidence of an Intel TDX guest on dstack's own machines (notes/attestation.md section 1.10). */
export function createTdxEvidenceSource(options: TdxDeviceOptions): EvidenceSource {
  const { paths, times, maxWaiting } = options;
  const quote = createTdxQuoter(options);
  const log = createTdxEventLog(options, (_, rtmr3) => rtmr3());
  const steady = createSteadyLook(log, rtmr3Agrees);

  async function attest(reportData: Buffer): Promise<Attestation> {
    const bootEvents = await readBootEvents(paths.ccel);
    const { quote: made, events } = await steady(async () => ({
      quote: await quote(reportData),
      events: await log.read(),
    }));
    const platform = { kind: 'tdx', quote: made.bytes, eventLog: fullEventLog(bootEvents, events) } as const;
    return attestationOf(platform, reportData, events, options.config);
  }

  return createDeviceSource(
    { variant: 'dstack-tdx', attest, nsmDocument: null, emitEvent: log.emit },
    { deadlineMs: times.attestDeadlineMs, maxWaiting },
  );
}

export interface RtmrOptions {
  readonly native: Pick<NativeBinding, 'sysfsExtendRtmr' | 'tdxExtendRtmr'>;
  readonly paths: Pick<TdxPaths, 'rtmrSysfs' | 'rtmrSysfsOverride' | 'tdxGuest'>;
  readonly times: Pick<TdxTimes, 'extendDeadlineMs'>;
}

/**
 * RTMR[index] := SHA384(RTMR[index] || digest), through sysfs where the kernel has it, else through the device
 * (notes/attestation.md section 1.4). A failure is final: the other way is not tried, so that no event is measured
 * twice.
 * @throws EvidenceSourceError
 */
export async function extendRtmr(
  { native, paths, times }: RtmrOptions,
  index: number,
  digest: Uint8Array,
): Promise<void> {
  const deadlineMs = times.extendDeadlineMs;
  if (paths.rtmrSysfsOverride !== null) {
    await checkOverride(paths.rtmrSysfsOverride, 'the RTMR directory');
    await native.sysfsExtendRtmr({ directory: paths.rtmrSysfsOverride, index, digest, deadlineMs });
  } else if (await exists(join(paths.rtmrSysfs, `rtmr${index}:sha384`))) {
    await native.sysfsExtendRtmr({ directory: paths.rtmrSysfs, index, digest, deadlineMs });
  } else if (await exists(paths.tdxGuest)) {
    await native.tdxExtendRtmr({ devicePath: paths.tdxGuest, index, digest, deadlineMs });
  } else {
    throw new EvidenceSourceError(
      'DEVICE_ABSENT',
      `cannot extend RTMR${index}: neither ${paths.rtmrSysfs} nor ${paths.tdxGuest} exists`,
    );
  }
}
