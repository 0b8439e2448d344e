import type { Attestation, PlatformEvidence, RuntimeEvent } from '../attestation/evidence/attestation.ts';
import type { EvidenceOptions, EvidenceSource, NsmRequest } from '../attestation/evidence/evidence-source.ts';
import type { TeeVariant } from '../attestation/tee-variant.ts';
import { wireFor } from '../attestation/wire/decode.ts';
import { REPORT_DATA_LENGTH } from '../lib/crypto/report-data.ts';
import { checkNsmRequest } from './nsm-message.ts';
import { createSerialQueue } from './serial-queue.ts';

/** The operations that differ from one kind of device to another. */
export interface DeviceOperations {
  readonly variant: TeeVariant;
  /**
   * Gets its own copy of the 64 bytes of report data. Needs a time limit of its own: the device counts as busy until
   * the promise settles.
   */
  readonly attest: (reportData: Buffer, nonce: Uint8Array | null) => Promise<Attestation>;
  /** Gets a checked copy of the request. Needs a time limit like `attest`. Null where there is no NSM. */
  readonly nsmDocument: ((request: NsmRequest) => Promise<Uint8Array>) | null;
  readonly emitEvent: EvidenceSource['emitEvent'];
}

export interface DeviceTurns {
  /** Milliseconds a caller waits, from its request to the evidence. */
  readonly deadlineMs: number;
  /** Requests that may wait for the device while it serves another. */
  readonly maxWaiting: number;
}

/**
 * An evidence source for a device that serves one operation at a time, also for callers that bypass the quote service
 * (docs/design/guest-agent.md).
 * Callers get DEVICE_BUSY when too many wait, and DEVICE_TIMEOUT at the deadline or when their signal
 * aborts. An operation that has begun keeps the device until it ends. Arguments are checked and copied before the wait.
 */
export function createDeviceSource(
  { variant, attest, nsmDocument, emitEvent }: DeviceOperations,
  { deadlineMs, maxWaiting }: DeviceTurns,
): EvidenceSource {
  const queue = createSerialQueue({ maxWaiting });
  const inTurn = <T>(task: () => Promise<T>, options?: EvidenceOptions): Promise<T> =>
    queue.run(task, { deadlineMs, signal: options?.signal ?? null, waitsFor: 'result' });
  return {
    variant,
    development: false,
    async attest(reportData, options) {
      // Callers build report data themselves, so another length is a programming error.
      if (reportData.length !== REPORT_DATA_LENGTH)
        throw new TypeError(`reportData must be ${REPORT_DATA_LENGTH} bytes, not ${reportData.length}`);
      const bound = Buffer.from(reportData);
      return inTurn(() => attest(bound, options?.nonce ?? null), options);
    },
    nsmDocument:
      nsmDocument === null
        ? null
        : async (request, options) => {
            const checked = checkNsmRequest(request);
            return inTurn(() => nsmDocument(checked), options);
          },
    emitEvent,
  };
}

/** The evidence of any machine, real or simulated, with what dstack adds to it. */
export function attestationOf<Platform extends PlatformEvidence>(
  platform: Platform,
  reportData: Uint8Array,
  runtimeEvents: readonly RuntimeEvent[],
  config: string,
): Attestation & { readonly platform: Platform } {
  return {
    wire: wireFor(runtimeEvents),
    platform,
    stack: { kind: 'dstack', reportData: Uint8Array.from(reportData), runtimeEvents, config, reportDataPayload: null },
  };
}
