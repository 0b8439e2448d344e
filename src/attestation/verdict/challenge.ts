import { reportDataDigest } from '../../lib/crypto/report-data-hash.ts';
import {
  CHALLENGE_MARK,
  challengeReportData,
  appDataReportData,
  REPORT_DATA_TAG,
} from '../../lib/crypto/report-data.ts';
import { LEAST_SITE_CHALLENGE_BYTES, SITE_MARK } from '../../lib/crypto/site-statement.ts';
import { hex } from '../../lib/encoding/hex.ts';
import { boundGpusOf } from '../forms/gpu-answer.ts';
import { gpuBindingReportData } from '../gpu/binding.ts';

export const GPU_CHALLENGE_BYTES = 32;
const RIGHT = `SHA-512("${REPORT_DATA_TAG.challenge}:" ‖ challenge)`;

/** The mark that asks for the tag of challenges, and 24 random bytes. GPUs take this length too. */
export function newChallenge(): Uint8Array {
  const challenge = crypto.getRandomValues(new Uint8Array(GPU_CHALLENGE_BYTES));
  challenge.set(CHALLENGE_MARK);
  return challenge;
}

/** Asks for the statement of a site. A server that knows none answers it like `newChallenge`. */
export function newSiteChallenge(): Uint8Array {
  const challenge = crypto.getRandomValues(new Uint8Array(LEAST_SITE_CHALLENGE_BYTES));
  challenge.set(SITE_MARK);
  return challenge;
}

/**
 * The report data that answer a challenge (spec/signed-data.md section 2). Either tag shows that evidence is fresh.
 * An answer with GPUs binds the challenge together with their evidence, which shows the same
 * whether or not anybody judges the GPUs.
 * @param answer its JSON
 * @throws VerifyInputError INPUT_UNREADABLE
 */
export function answersTo(challenge: Uint8Array, answer: unknown): readonly Uint8Array[] {
  const { bundles } = boundGpusOf(answer);
  return [
    challengeReportData(challenge),
    appDataReportData(challenge),
    ...(bundles.length > 0 && challenge.length === GPU_CHALLENGE_BYTES
      ? [gpuBindingReportData(challenge, undefined, bundles)]
      : []),
  ];
}

/**
 * Why report data do not answer a challenge. Names the mistakes that let a caller choose them.
 * @param found hex, padded with zeros
 */
export function whyNoAnswer(challenge: Uint8Array, found: string): string {
  return (
    unsafeAnswer(challenge, found) ??
    `the evidence was not made for this challenge: its report data are not ${RIGHT}, nor that with "${REPORT_DATA_TAG.appData}:"`
  );
}

/** The part of `whyNoAnswer` that names a mistake; null if there is none. */
export function unsafeAnswer(challenge: Uint8Array, found: string): string | null {
  const is = (data: Uint8Array): boolean => hex(data).padEnd(found.length, '0') === found;
  const texts = [hex(challenge), hex(challenge).toUpperCase()].flatMap((digits) => [digits, `0x${digits}`]);
  const forms = [challenge, ...texts.map((text) => new TextEncoder().encode(text))];
  const unsafe = (what: string): string =>
    `the service attested ${what}, not ${RIGHT}. That is unsafe: a caller who has the hardware vouch for a TLS key of ` +
    "their own gets the application's keys. The service must use its SDK's answerChallenge (answer_challenge)";
  if (forms.some(is)) return unsafe('the raw challenge');
  if (forms.some((form) => is(reportDataDigest('sha512', form)))) return unsafe("the challenge's hash without a tag");
  return null;
}
