// A recording cannot hold the TLS key of a caller. So the simulated hardware signs the recorded evidence again for a new key.
import { randomBytes } from 'node:crypto';
import type { Attestation } from '../../../src/attestation/evidence/attestation.ts';
import { parseSnpReport } from '../../../src/attestation/sev-snp/report.ts';
import { tdReportOf } from '../../../src/attestation/tdx/quote.ts';
import { decodeAttestation } from '../../../src/attestation/wire/decode.ts';
import { makeClientCertificate } from '../../../src/client/temp-ca-certificate.ts';
import { createDevelopmentSnpPki } from '../../../src/simulator/snp/snp-pki.ts';
import { signSnpReport } from '../../../src/simulator/snp/snp-report.ts';
import { createDevelopmentTdxPki } from '../../../src/simulator/tdx/tdx-pki.ts';
import { createDevelopmentQuoter } from '../../../src/simulator/tdx/tdx-quote.ts';
import { seed } from '../native/fuse/machine.ts';

async function signedAgain({ wire, platform, stack }: Attestation, reportData: Uint8Array): Promise<Attestation> {
  const rest = { wire, stack: { ...stack, reportData } };
  if (platform.kind === 'sev-snp') {
    const report = await signSnpReport(
      { ...parseSnpReport(platform.report), reportData },
      createDevelopmentSnpPki(seed),
    );
    return { ...rest, platform: { ...platform, report } };
  }
  if (platform.kind !== 'tdx') throw new Error(`no recording is of ${platform.kind}`);
  const quote = createDevelopmentQuoter(seed, createDevelopmentTdxPki(seed)).quote(
    tdReportOf(platform.quote),
    reportData,
  );
  return { ...rest, platform: { ...platform, quote } };
}

/**
 * @param evidence hex; null for an anonymous caller
 * @param at Unix seconds
 */
export async function replayedCaller(evidence: string | null, at: number): Promise<{ key?: string; cert?: string }> {
  if (evidence === null) return {};
  const recorded = decodeAttestation(Buffer.from(evidence, 'hex'));
  const { key, cert } = await makeClientCertificate(null, {
    evidence: { attest: (reportData) => signedAgain(recorded, reportData) },
    clock: () => at,
    random: randomBytes,
  });
  return { key, cert };
}
