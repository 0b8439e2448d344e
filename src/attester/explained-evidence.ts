import { tdReportOf } from '../attestation/tdx/quote.ts';
import { RUNTIME_IMR } from '../attestation/event-log/runtime-event.ts';
import { replayRuntimeEvents } from '../attestation/event-log/replay.ts';
import type { Attestation } from '../attestation/evidence/attestation.ts';
import type { EvidenceSource } from '../attestation/evidence/evidence-source.ts';
import { parseNsmDocument } from '../attestation/nitro/document.ts';
import { pcr14Agrees } from './gcp-tdx-device.ts';
import { eventPcrAgrees } from './nitro-tpm-device.ts';
import type { Log } from '../lib/log/log.ts';

/**
 * Wraps `source` and calls `onUnexplained` for evidence that a verifier will refuse, because its event log does not
 * replay to its registers. The quotes of `source` must be well formed, as those of devices are.
 */
export function explainedEvidence(source: EvidenceSource, onUnexplained: () => void): EvidenceSource {
  return {
    ...source,
    async attest(reportData, options) {
      const attestation = await source.attest(reportData, options);
      if (!isExplained(attestation)) onUnexplained();
      return attestation;
    },
  };
}

/**
 * True when replaying the event log gives the registers that run-time events extend, or when there are no such
 * registers.
 */
function isExplained({ platform, stack }: Attestation): boolean {
  if (platform.kind === 'aws-nitro-tpm')
    return eventPcrAgrees(parseNsmDocument(platform.attestationDoc), stack.runtimeEvents);
  if (platform.kind !== 'tdx' && platform.kind !== 'gcp-tdx') return true;
  const rtmr3 = Buffer.from(replayRuntimeEvents(stack.runtimeEvents, 'sha384'));
  if (!rtmr3.equals(tdReportOf(platform.quote).rtmrs[RUNTIME_IMR])) return false;
  return platform.kind === 'tdx' || pcr14Agrees(platform.tpmQuote.pcrValues, stack.runtimeEvents);
}

/** Warns once that registers hold more than the event log explains: that stays so until the next boot. */
export function unexplainedWarning(log: Log): () => void {
  let said = false;
  return () => {
    if (!said)
      log.warn(
        {},
        'something was measured that is not in the event log: verifiers that replay the log, KMSs among them, will refuse this machine until it boots again',
      );
    said = true;
  };
}
