import { hex } from '../lib/encoding/hex.ts';
import type { Attestation, RuntimeEvent } from '../attestation/evidence/attestation.ts';
import type { EvidenceSource, NsmRequest } from '../attestation/evidence/evidence-source.ts';
import { nitroImageHash } from '../attestation/evidence/measurements.ts';
import { parseNsmDocument } from '../attestation/nitro/document.ts';
import { isDebugEnclave } from '../attestation/nitro/verify.ts';
import type { NativeBinding } from '../native/binding.ts';
import { deviceFailed, readOrFail } from './device-failure.ts';
import { attestationOf, createDeviceSource } from './device-source.ts';
import { decodeAttestationAnswer } from './nsm-answer.ts';
import { encodeNsmRequest } from './nsm-message.ts';

const APP_ID_BYTES = 20;

export interface NsmDeviceOptions {
  readonly native: Pick<NativeBinding, 'nsmRequest'>;
  /** `/dev/nsm`. */
  readonly devicePath: string;
  /** Milliseconds the device may take for one request. */
  readonly deviceDeadlineMs: number;
  /** Milliseconds a caller waits, from its request to the answer. */
  readonly callerDeadlineMs: number;
  readonly maxWaiting: number;
  /** 20 bytes, sent with the evidence as an unsigned event; null when the enclave has none. */
  readonly appId: Uint8Array | null;
}

export const NSM_DEFAULTS = {
  devicePath: '/dev/nsm',
  deviceDeadlineMs: 10_000,
  callerDeadlineMs: 30_000,
  maxWaiting: 64,
} as const;

/**
 * Evidence of an AWS Nitro Enclave (notes/attestation.md sections 1.6 and 1.10).
 * @throws TypeError for an application id that is not 20 bytes
 */
export function createNsmEvidenceSource(options: NsmDeviceOptions): EvidenceSource {
  const runtimeEvents = appIdEvents(options.appId);
  const { native, devicePath, deviceDeadlineMs, callerDeadlineMs, maxWaiting } = options;

  async function nsmDocument(asked: NsmRequest): Promise<Uint8Array> {
    const request = encodeNsmRequest(asked);
    return decodeAttestationAnswer(await native.nsmRequest({ devicePath, request, deadlineMs: deviceDeadlineMs }));
  }

  async function attest(reportData: Buffer, nonce: Uint8Array | null): Promise<Attestation> {
    const nsmQuote = await nsmDocument({ userData: reportData, nonce, publicKey: null });
    const { userData, config } = describe(nsmQuote);
    if (userData === null || !reportData.equals(userData)) {
      throw deviceFailed('the NSM signed other user data than it was given');
    }
    return attestationOf({ kind: 'nitro-enclave', nsmQuote }, reportData, runtimeEvents, config);
  }

  return createDeviceSource(
    { variant: 'dstack-nitro-enclave', attest, nsmDocument, emitEvent: null },
    { deadlineMs: callerDeadlineMs, maxWaiting },
  );
}

export function appIdEvents(appId: Uint8Array | null): RuntimeEvent[] {
  if (appId === null) return [];
  if (appId.length !== APP_ID_BYTES) throw new TypeError(`appId must be ${APP_ID_BYTES} bytes, not ${appId.length}`);
  return [{ event: 'app-id', payload: appId.slice(), version: 1 }];
}

/**
 * Returns the document's user data and the evidence's `config`, which holds the image hash: 32 zero bytes for a debug
 * enclave, whose measurements are zeros (notes/attestation.md section 1.10).
 */
function describe(nsmQuote: Uint8Array): { readonly userData: Uint8Array | null; readonly config: string } {
  return readOrFail('the NSM gave a malformed attestation document', () => {
    const document = parseNsmDocument(nsmQuote);
    const imageHash = isDebugEnclave(document) ? new Uint8Array(32) : nitroImageHash(document);
    return { userData: document.userData, config: JSON.stringify({ os_image_hash: hex(imageHash) }) };
  });
}
