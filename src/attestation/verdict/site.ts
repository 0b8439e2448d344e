// Checks the statement of a site (spec/signed-data.md section 6).
import { rootOf, siteReportData } from '../../lib/crypto/site-statement.ts';
import { equalBytes } from '../../lib/encoding/bytes.ts';
import { VerificationError } from '../../lib/errors/verification-error.ts';
import type { Site } from '../forms/site.ts';
import { unsafeAnswer } from './challenge.ts';
import { checkOf, type Findings } from './check.ts';
import type { Check } from './verdict.ts';

const NOT_STATED =
  'the evidence was not made for this challenge: its report data are not those of the keys and the proof in "site"';

/** The only report data that a response with `site` may have. None for a proof that fits no tree. */
export function statedData(challenge: Uint8Array, site: Site): readonly Uint8Array[] {
  const root = rootOf(challenge, site);
  return root === null ? [] : [siteReportData(site.keys, root)];
}

/** Adds the keys of the site if the hardware has signed its statement, and fails the report data if not. */
export function withSite(machine: Findings, challenge: Uint8Array, site: Site): Findings {
  const { confirmed, checks } = machine;
  if (confirmed === null) return machine;
  const { reportData: signed } = confirmed;
  // Other report data are padded with zeros before they are compared. These must be all there.
  if (signed !== null && statedData(challenge, site).some((data) => equalBytes(data, signed)))
    return { ...machine, siteKeys: site.keys };
  const made = checkOf(checks, 'report-data');
  const reason = unsafeAnswer(challenge, String(made.value)) ?? NOT_STATED;
  const refusal = new VerificationError('REPORT_DATA_MISMATCH', reason);
  const failed: Check = { ...made, tier: 'contraindicated', refusal };
  return { ...machine, checks: checks.map((check) => (check === made ? failed : check)) };
}
