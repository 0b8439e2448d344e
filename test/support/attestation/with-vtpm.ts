import { replayRuntimeEvents } from '../../../src/attestation/event-log/replay.ts';
import type { EvidenceSource } from '../../../src/attestation/evidence/evidence-source.ts';
import { replayPcr } from '../../../src/attestation/tpm/pcrs.ts';
import { sha256 } from '../../../src/lib/crypto/sha256.ts';
import { gcpFirmwareLog } from '../../../src/simulator/gcp/gcp-firmware.ts';
import type { DevelopmentTdx } from '../../../src/simulator/tdx/tdx-platform.ts';
import { createDevelopmentTpmPki } from '../../../src/simulator/tpm/tpm-pki.ts';
import { signTpmQuote } from '../../../src/simulator/tpm/tpm-quote.ts';
import { SEED } from '../development-kms.ts';

export const SEPARATOR = sha256(new Uint8Array(4));

/** The events of PCR 2 on a machine that boots this kernel image and nothing else. */
export const plainBoot = (uki: Uint8Array): Uint8Array[] => [SEPARATOR, sha256('table'), uki, sha256('kernel')];

/** Any trust domain beside a genuine vTPM whose PCR 2 has these events. */
export function withVtpm(
  domain: DevelopmentTdx,
  pcr2: readonly Uint8Array[],
  gcpProject?: string | null,
): EvidenceSource {
  const pki = createDevelopmentTpmPki(SEED, { gcpProject });
  const firmware = gcpFirmwareLog(new Uint8Array(32)).filter(({ pcrIndex }) => pcrIndex === 0);
  const boot = pcr2.map((digest) => ({ pcrIndex: 2, digest }));
  return {
    ...domain,
    variant: 'dstack-gcp-tdx',
    async attest(reportData) {
      const { platform, ...attestation } = await domain.attest(reportData);
      const pcrValues = [
        { index: 0, algorithm: 'sha256', value: replayPcr(firmware) },
        { index: 2, algorithm: 'sha256', value: replayPcr(boot) },
        { index: 14, algorithm: 'sha256', value: replayRuntimeEvents(attestation.stack.runtimeEvents, 'sha256') },
      ];
      const state = { qualifyingData: sha256(platform.quote), pcrValues, eventLog: [...firmware, ...boot], upMs: 0 };
      return { ...attestation, platform: { ...platform, kind: 'gcp-tdx', tpmQuote: signTpmQuote(pki, state) } };
    },
  };
}
