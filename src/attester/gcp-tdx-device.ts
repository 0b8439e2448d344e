import { sha256 } from '../lib/crypto/sha256.ts';
import { equalBytes } from '../lib/encoding/bytes.ts';
import { NoBootLog } from '../lib/errors/evidence-source-error.ts';
import { replayRuntimeEvents } from '../attestation/event-log/replay.ts';
import { eventDigest } from '../attestation/event-log/runtime-event.ts';
import { parseTpmLog } from '../attestation/event-log/tpm-log.ts';
import type { Attestation, PcrValue, RuntimeEvent, TpmEvent } from '../attestation/evidence/attestation.ts';
import type { EvidenceSource } from '../attestation/evidence/evidence-source.ts';
import { parseTpmAttest, type TpmAttest } from '../attestation/tpm/attest.ts';
import { deviceFailed, readOrFail } from './device-failure.ts';
import { readDeviceFile } from './device-file.ts';
import { attestationOf, createDeviceSource } from './device-source.ts';
import { createSerialQueue } from './serial-queue.ts';
import { createTdxEventLog, type TdxDeviceOptions } from './tdx-device.ts';
import { createSteadyLook, fullEventLog, readBootEvents, rtmr3Agrees, type Measured } from './tdx-logs.ts';
import { createTdxQuoter } from './tdx-quote.ts';
import { withTpm, type TpmClient, type TpmOptions } from './tpm/client.ts';
import { extendPcr } from './tpm/pcr.ts';
import { makeTpmQuote, type BareTpmQuote } from './tpm/quote.ts';

/** The PCR that run-time events extend besides RTMR3. */
const RUNTIME_PCR = 14;
const MAX_FIRMWARE_LOG_BYTES = 4 * 1024 * 1024;

export interface GcpTdxDeviceOptions extends TdxDeviceOptions {
  readonly tpm: Omit<TpmOptions, 'native'>;
  /** `/sys/kernel/security/tpm0/binary_bios_measurements`. */
  readonly firmwareLog: string;
}

export const GCP_TPM_DEFAULTS = {
  tpm: { devices: ['/dev/tpmrm0', '/dev/tpm0'], commandDeadlineMs: 20_000, retryWaitMs: 20 },
  firmwareLog: '/sys/kernel/security/tpm0/binary_bios_measurements',
} as const;

/**
 * Evidence of an Intel TDX guest on Google Cloud: a TDX quote, and a vTPM quote over its hash. Both match the same
 * state of the event log (notes/attestation.md sections 1.7 and 1.10).
 */
export function createGcpTdxEvidenceSource(options: GcpTdxDeviceOptions): EvidenceSource {
  const { paths, times, maxWaiting } = options;
  const quote = createTdxQuoter(options);
  const tpm: TpmOptions = { ...options.tpm, native: options.native };
  // One user at a time within this process: a TPM has few key slots, and without a resource manager only one user.
  const turns = createSerialQueue({ maxWaiting });
  const useTpm = <T>(work: (client: TpmClient) => Promise<T>): Promise<T> =>
    turns.run(() => withTpm(tpm, work), { deadlineMs: times.attestDeadlineMs, signal: null, waitsFor: 'turn' });
  // The TPM is opened first, so that RTMR3 is not extended where PCR 14 cannot be.
  const log = createTdxEventLog(options, (event, rtmr3) => useTpm((client) => extendBoth(client, event, rtmr3)));

  const steady = createSteadyLook(log, agrees);

  async function look(reportData: Buffer): Promise<BothMeasured> {
    const made = await quote(reportData);
    const bare = await useTpm((client) => makeTpmQuote(client, sha256(made.bytes)));
    return { quote: made, tpmQuote: bare, attest: attestOf(bare, made.bytes), events: await log.read() };
  }

  async function attest(reportData: Buffer): Promise<Attestation> {
    const [bootEvents, eventLog] = [await readBootEvents(paths.ccel), await readFirmwareLog(options.firmwareLog)];
    const found = await steady(() => look(reportData));
    if (!isWhole(found))
      throw deviceFailed('PCRs were extended between the quote of the TPM and their reading; try again');
    const { quote: made, tpmQuote, events } = found;
    const platform = {
      kind: 'gcp-tdx',
      quote: made.bytes,
      eventLog: fullEventLog(bootEvents, events),
      tpmQuote: { ...tpmQuote, platform: 'gcp', eventLog },
    } as const;
    return attestationOf(platform, reportData, events, options.config);
  }

  return createDeviceSource(
    { variant: 'dstack-gcp-tdx', attest, nsmDocument: null, emitEvent: log.emit },
    { deadlineMs: times.attestDeadlineMs, maxWaiting },
  );
}

/** RTMR3, then PCR 14 (notes/attestation.md section 2.3). */
async function extendBoth(client: TpmClient, event: RuntimeEvent, rtmr3: () => Promise<void>): Promise<void> {
  await rtmr3();
  try {
    await extendPcr(client, RUNTIME_PCR, eventDigest(event, 'sha256'));
  } catch (cause) {
    throw deviceFailed(`the event was measured in RTMR3 but cannot be in PCR ${RUNTIME_PCR}`, { cause });
  }
}

interface BothMeasured extends Measured {
  readonly tpmQuote: BareTpmQuote;
  readonly attest: TpmAttest;
}

/** True when both quotes and the event log describe the same state. */
function agrees(found: BothMeasured): boolean {
  return isWhole(found) && rtmr3Agrees(found) && pcr14Agrees(found.tpmQuote.pcrValues, found.events);
}

/** True when replaying the events gives the PCR 14 of `pcrValues`. */
export function pcr14Agrees(pcrValues: readonly PcrValue[], events: readonly RuntimeEvent[]): boolean {
  const pcr14 = pcrValues.find(({ index }) => index === RUNTIME_PCR)?.value ?? new Uint8Array();
  return Buffer.from(replayRuntimeEvents(events, 'sha256')).equals(pcr14);
}

/** True when the PCR values, which are read after the quote, are those the quote signs. */
function isWhole({ tpmQuote, attest }: BothMeasured): boolean {
  return equalBytes(sha256(...tpmQuote.pcrValues.map(({ value }) => value)), attest.pcrDigest);
}

function attestOf({ message }: BareTpmQuote, tdxQuote: Uint8Array): TpmAttest {
  const attest = readOrFail('the TPM gave a malformed quote', () => parseTpmAttest(message));
  if (equalBytes(sha256(tdxQuote), attest.extraData)) return attest;
  throw deviceFailed('the quote of the TPM is about other data than was asked for');
}

async function readFirmwareLog(path: string): Promise<TpmEvent[]> {
  const bytes = await readDeviceFile(path, MAX_FIRMWARE_LOG_BYTES);
  if (bytes === null) throw new NoBootLog('DEVICE_ABSENT', `no firmware event log at ${path}`);
  return readOrFail(`${path} cannot be read as a firmware event log`, () => parseTpmLog(bytes));
}
