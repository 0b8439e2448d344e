import { REPORT_DATA_TAG, taggedReportData } from '../lib/crypto/report-data.js';
import { equalBytes } from '../lib/encoding/bytes.js';
import { invalidArgument } from '../lib/errors/service-error.js';

/** What evidence vouches for: report data of the caller's choice, or a challenge that the agent tags and hashes. */
export type Statement = Uint8Array | { readonly challenge: Uint8Array };

const MAX_CHALLENGE_BYTES = 64;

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
  // Clients send both, because older agents read report_data only.
  if (reportData.length > 0 && !equalBytes(reportData, reportDataOf({ challenge })))
    throw invalidArgument('with challenge, report_data must be empty or the SHA-512 of "app-data:" and the challenge');
  return { challenge };
}

export function reportDataOf(statement: Statement): Uint8Array {
  return 'challenge' in statement ? taggedReportData(REPORT_DATA_TAG.appData, statement.challenge) : statement;
}
