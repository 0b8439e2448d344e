import { replayRuntimeEvents } from '../../attestation/event-log/replay.js';
import type { RuntimeEvent, TpmEvent, TpmQuote } from '../../attestation/evidence/attestation.js';
import { replayPcr } from '../../attestation/tpm/pcrs.js';
import type { DevelopmentTpmPki } from './tpm-pki.js';
import { signTpmQuote } from './tpm-quote.js';

/** Firmware, kernel image, run-time events: what dstack quotes on GCP (notes/attestation.md section 1.7). */
const QUOTED = [0, 2, 14] as const;
const RUNTIME_PCR = 14;

/**
 * The vTPM of a machine that boots now. The result quotes its SHA-256 bank after some run-time events.
 * @param clock Unix seconds
 */
export function developmentVtpm(
  pki: DevelopmentTpmPki,
  eventLog: readonly TpmEvent[],
  clock: () => number,
): (qualifyingData: Uint8Array, events: readonly RuntimeEvent[]) => TpmQuote {
  const started = clock();
  const ofFirmware = (index: number): Uint8Array => replayPcr(eventLog.filter(({ pcrIndex }) => pcrIndex === index));
  return (qualifyingData, events) => {
    const pcrValues = QUOTED.map((index) => ({
      index,
      algorithm: 'sha256',
      value: index === RUNTIME_PCR ? replayRuntimeEvents(events, 'sha256') : ofFirmware(index),
    }));
    const upMs = Math.max(0, Math.round((clock() - started) * 1000));
    return signTpmQuote(pki, { qualifyingData, pcrValues, eventLog, upMs });
  };
}
