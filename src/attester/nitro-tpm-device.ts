import { replayRuntimeEvents } from '../attestation/event-log/replay.ts';
import type { Attestation, RuntimeEvent } from '../attestation/evidence/attestation.ts';
import type { EvidenceSource } from '../attestation/evidence/evidence-source.ts';
import { osImageHashOf } from '../attestation/evidence/vm-config.ts';
import { checkNitroTpmLaunch } from '../attestation/launch/nitro-tpm-launch.ts';
import { type NsmDocument, parseNsmDocument } from '../attestation/nitro/document.ts';
import { BOOT_PCRS, EVENT_PCR } from '../attestation/nitro/tpm-pcrs.ts';
import { assertPlatform } from '../attestation/nitro/verify.ts';
import { quotedPcr } from '../attestation/tpm/pcrs.ts';
import { equalBytes } from '../lib/encoding/bytes.ts';
import { hex } from '../lib/encoding/hex.ts';
import type { NativeBinding } from '../native/binding.ts';
import { deviceFailed, readOrFail } from './device-failure.ts';
import { attestationOf, createDeviceSource } from './device-source.ts';
import { decodeBufferedAttestationAnswer } from './nsm-answer.ts';
import { encodeNsmRequest } from './nsm-message.ts';
import { createRuntimeEventLog, RUNTIME_EVENT_PATHS, type RuntimeEventPaths } from './runtime-events.ts';
import { createSerialQueue } from './serial-queue.ts';
import { createSteadyLook } from './tdx-logs.ts';
import { type TpmOptions, withTpm } from './tpm/client.ts';
import { nsmRequestOverTpm } from './tpm/nsm-request.ts';
import { extendPcr } from './tpm/pcr.ts';

export interface NitroTpmDeviceOptions extends Omit<TpmOptions, 'native'> {
  readonly native: Pick<NativeBinding, 'openTpm' | 'lockFile'>;
  readonly runtimeEvents: RuntimeEventPaths;
  /** VM configuration, JSON; "" for evidence that names no image. */
  readonly config: string;
  /** Milliseconds a caller waits: for evidence, or for its turn to emit an event. */
  readonly callerDeadlineMs: number;
  readonly maxWaiting: number;
}

/** @param environment `TPM_DEVICE` overrides the device file */
export function nitroTpmDefaults(
  environment: Readonly<Record<string, string | undefined>>,
): Omit<NitroTpmDeviceOptions, 'native' | 'config' | 'maxWaiting'> {
  const device = environment['TPM_DEVICE'];
  return {
    devices: device ? [device] : ['/dev/tpmrm0', '/dev/tpm0'],
    commandDeadlineMs: 20_000,
    retryWaitMs: 20,
    callerDeadlineMs: 60_000,
    runtimeEvents: RUNTIME_EVENT_PATHS,
  };
}

interface Measured {
  readonly attestationDoc: Uint8Array;
  readonly document: NsmDocument;
  readonly events: readonly RuntimeEvent[];
}

/** Evidence of an EC2 instance with a NitroTPM (notes/attestation.md sections 1.8 and 1.10). */
export function createNitroTpmEvidenceSource(options: NitroTpmDeviceOptions): EvidenceSource {
  const { native, config, callerDeadlineMs: deadlineMs, maxWaiting } = options;
  // Without a resource manager the device has one user at a time.
  const turns = createSerialQueue({ maxWaiting });
  const inTurn = <T>(work: () => Promise<T>): Promise<T> =>
    turns.run(work, { deadlineMs, signal: null, waitsFor: 'turn' });
  const log = createRuntimeEventLog({
    native,
    paths: options.runtimeEvents,
    extend: async (digest) => {
      await inTurn(() => withTpm(options, (tpm) => extendPcr(tpm, EVENT_PCR, digest, 'sha384')));
    },
    lockDeadlineMs: deadlineMs,
    turnDeadlineMs: deadlineMs,
    maxWaiting,
  });
  const steady = createSteadyLook<Measured>(log, ({ document, events }) => eventPcrAgrees(document, events));

  async function measure(userData: Buffer): Promise<Measured> {
    const request = encodeNsmRequest({ userData, nonce: null, publicKey: null });
    const attestationDoc = decodeBufferedAttestationAnswer(await inTurn(() => nsmRequestOverTpm(options, request)));
    const document = parseOwnDocument(attestationDoc);
    if (document.userData === null || !userData.equals(document.userData))
      throw deviceFailed('the NitroTPM signed other user data than it was given');
    return { attestationDoc, document, events: await log.read() };
  }

  async function attest(reportData: Buffer): Promise<Attestation> {
    const { attestationDoc, document, events } = await steady(() => measure(reportData));
    if (config !== '') checkOwnImage(document, config);
    return attestationOf({ kind: 'aws-nitro-tpm', attestationDoc }, reportData, events, config);
  }

  return createDeviceSource(
    { variant: 'dstack-aws-nitro-tpm', attest, nsmDocument: null, emitEvent: log.emit },
    { deadlineMs, maxWaiting },
  );
}

/** True when replaying the events gives the document's PCR 14. */
export function eventPcrAgrees({ pcrs }: NsmDocument, events: readonly RuntimeEvent[]): boolean {
  return equalBytes(replayRuntimeEvents(events, 'sha384'), quotedPcr(pcrs, EVENT_PCR));
}

function parseOwnDocument(bytes: Uint8Array): NsmDocument {
  return readOrFail('the NitroTPM gave a malformed attestation document', () => {
    const document = parseNsmDocument(bytes);
    assertPlatform(document, 'aws-nitro-tpm');
    for (const index of [...BOOT_PCRS, EVENT_PCR]) quotedPcr(document.pcrs, index);
    return document;
  });
}

function checkOwnImage(document: NsmDocument, vmConfig: string): void {
  readOrFail('the VM configuration does not describe the image that this instance booted', () =>
    checkNitroTpmLaunch(document, { hash: hex(osImageHashOf(vmConfig, { unwrap: false })), vmConfig }),
  );
}
