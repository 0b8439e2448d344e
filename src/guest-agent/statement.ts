import {
  appDataReportData,
  challengeReportData,
  paddedReportData,
  REPORT_DATA_TAG,
  taggedReportData,
} from '../lib/crypto/report-data.ts';
import { equalBytes } from '../lib/encoding/bytes.ts';
import { invalidArgument } from '../lib/errors/service-error.ts';

/** Bytes that a stranger may have chosen. The agent tags and hashes them. */
export interface Challenge {
  readonly challenge: Uint8Array;
}

/** The digest of a site's keys, and the root of its challenges. The agent tags and hashes them. */
export interface SiteStatement {
  readonly site: Uint8Array;
}

/** Report data whose sender claims to have a key of the application. */
export interface WithProof {
  readonly reportData: Uint8Array;
  readonly proof: Uint8Array;
}

/** What evidence vouches for. Plain bytes are report data of the caller's choice. */
export type Statement = Uint8Array | WithProof | Challenge | SiteStatement;

export const MAX_CHALLENGE_BYTES = 64;
export const SITE_STATEMENT_BYTES = 64;

/** The fields of a request for evidence. An empty one is absent. */
export interface StatementFields {
  readonly reportData: Uint8Array;
  readonly challenge?: Uint8Array | undefined;
  readonly siteStatement?: Uint8Array | undefined;
  readonly proof?: Uint8Array | undefined;
}

/**
 * Beside a challenge or the statement of a site, clients send its hash too, because upstream's agent reads only report_data.
 * @throws ServiceError INVALID_ARGUMENT
 */
export function statementOf({ reportData, challenge, siteStatement, proof }: StatementFields): Statement {
  if ([challenge, siteStatement, proof].filter((field) => field?.length).length > 1)
    throw invalidArgument('give only one of challenge, site_statement and proof');
  if (challenge?.length) return challengeOf(challenge, reportData);
  if (siteStatement?.length) return siteStatementOf(siteStatement, reportData);
  return proof?.length ? { reportData, proof } : reportData;
}

/** The 64 bytes that the hardware signs. @throws ServiceError INVALID_ARGUMENT for longer report data */
export function reportDataOf(statement: Statement): Uint8Array {
  if ('challenge' in statement) return challengeReportData(statement.challenge);
  if ('site' in statement) return taggedReportData(REPORT_DATA_TAG.site, statement.site);
  return paddedReportData('proof' in statement ? statement.reportData : statement);
}

function challengeOf(challenge: Uint8Array, reportData: Uint8Array): Challenge {
  if (challenge.length > MAX_CHALLENGE_BYTES)
    throw invalidArgument(`challenge must be at most ${MAX_CHALLENGE_BYTES} bytes`);
  const isItsHash = [challengeReportData, appDataReportData].some((hash) => equalBytes(reportData, hash(challenge)));
  if (reportData.length > 0 && !isItsHash)
    throw invalidArgument(
      `with challenge, report_data must be empty or the SHA-512 of "${REPORT_DATA_TAG.challenge}:" or "${REPORT_DATA_TAG.appData}:" and the challenge`,
    );
  return { challenge };
}

function siteStatementOf(site: Uint8Array, reportData: Uint8Array): SiteStatement {
  if (site.length !== SITE_STATEMENT_BYTES)
    throw invalidArgument(`site_statement must be ${SITE_STATEMENT_BYTES} bytes`);
  if (reportData.length > 0 && !equalBytes(reportData, reportDataOf({ site })))
    throw invalidArgument(
      `with site_statement, report_data must be empty or the SHA-512 of "${REPORT_DATA_TAG.site}:" and the statement`,
    );
  return { site };
}
