import {
  CHALLENGE_MARK,
  challengeReportData,
  oldChallengeReportData,
  REPORT_DATA_TAG,
} from '../lib/crypto/report-data.js';
import { equalBytes } from '../lib/encoding/bytes.js';
import { invalidArgument } from '../lib/errors/service-error.js';
import type { Log } from '../lib/log/log.js';

/** Bytes that a stranger may have chosen. The agent tags and hashes them. */
export interface Challenge {
  readonly challenge: Uint8Array;
  /** The caller sent the hash under the tag of challenges too. */
  readonly asksForOwnTag?: boolean;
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
  // Clients send both, because older agents read report_data only.
  const asksForOwnTag = equalBytes(reportData, challengeReportData(challenge));
  if (reportData.length > 0 && !asksForOwnTag && !equalBytes(reportData, oldChallengeReportData(challenge)))
    throw invalidArgument(
      `with challenge, report_data must be empty or the SHA-512 of "${REPORT_DATA_TAG.challenge}:" or "${REPORT_DATA_TAG.appData}:" and the challenge`,
    );
  return { challenge, asksForOwnTag };
}

/**
 * Chooses the tag of every challenge (spec/signed-data.md section 2). Verifiers before 0.5 know only `app-data`, under
 * which a stranger's challenge gives the quote of an application's `TdxQuote`.
 */
export class ChallengeTags {
  readonly #log: Log;
  #isExposed: boolean;

  /** @param exposure why the application can call `TdxQuote`; null if nothing measured says so */
  constructor(exposure: string | null, log: Log) {
    this.#log = log;
    this.#isExposed = exposure !== null;
    if (exposure !== null) log.warn({ reason: exposure }, `the application can reach Tappd: ${OWN_TAG_ONLY}`);
  }

  reportData({ challenge, asksForOwnTag = false }: Challenge): Uint8Array {
    const isMarked = equalBytes(challenge.subarray(0, CHALLENGE_MARK.length), CHALLENGE_MARK);
    const hasOwnTag = this.#isExposed || isMarked || asksForOwnTag;
    return hasOwnTag ? challengeReportData(challenge) : oldChallengeReportData(challenge);
  }

  /** The application has made a statement that a challenge under `app-data` could forge. */
  expose(): void {
    if (this.#isExposed) return;
    this.#isExposed = true;
    this.#log.warn(
      {},
      `until now, and again after a restart, a stranger's challenge can forge this TdxQuote: give it a prefix of its own, or mount tappd.sock by name in the Compose file. From now on ${OWN_TAG_ONLY}`,
    );
  }
}

const OWN_TAG_ONLY = 'challenges get their own tag, which needs a verifier of 0.5 or later';
