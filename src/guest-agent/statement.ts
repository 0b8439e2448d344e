import { appDataReportData, challengeReportData, REPORT_DATA_TAG } from '../lib/crypto/report-data.js';
import { equalBytes } from '../lib/encoding/bytes.js';
import { invalidArgument } from '../lib/errors/service-error.js';

/** Bytes that a stranger may have chosen. The agent tags and hashes them. */
export interface Challenge {
  readonly challenge: Uint8Array;
}

/** Evidence vouches either for report data of the caller's choice or for a challenge. */
export type Statement = Uint8Array | Challenge;

export const MAX_CHALLENGE_BYTES = 64;

/** @throws ServiceError INVALID_ARGUMENT */
export function statementOf({
  reportData,
  challenge,
}: {
  readonly reportData: Uint8Array;
  readonly challenge?: Uint8Array | undefined;
}): Statement {
  if (!challenge?.length) return reportData;
  if (challenge.length > MAX_CHALLENGE_BYTES)
    throw invalidArgument(`challenge must be at most ${MAX_CHALLENGE_BYTES} bytes`);
  // Clients send a hash too, because upstream's agent reads only report_data.
  const isItsHash = [challengeReportData, appDataReportData].some((hash) => equalBytes(reportData, hash(challenge)));
  if (reportData.length > 0 && !isItsHash)
    throw invalidArgument(
      `with challenge, report_data must be empty or the SHA-512 of "${REPORT_DATA_TAG.challenge}:" or "${REPORT_DATA_TAG.appData}:" and the challenge`,
    );
  return { challenge };
}
