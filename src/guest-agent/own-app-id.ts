import type { EvidenceSource } from '../attestation/evidence/evidence-source.ts';
import { Recent } from '../lib/async/recent.ts';
import { REPORT_DATA_LENGTH } from '../lib/crypto/report-data.ts';
import { ownAppInfo } from './own-app-info.ts';
import { forVisitors } from './requester.ts';

/**
 * The application id that this instance's evidence names, 20 bytes; null when it names none. It never changes, so
 * evidence is made until it was read once. Rejects with EvidenceSourceError.
 */
export function createOwnAppId(evidence: EvidenceSource): () => Promise<Uint8Array | null> {
  const known = new Recent(async () => {
    const zeros = new Uint8Array(REPORT_DATA_LENGTH);
    const { appId } = ownAppInfo(await evidence.attest(zeros, forVisitors('application id')));
    return appId.length === 20 ? appId : null;
  });
  return () => known.get();
}
