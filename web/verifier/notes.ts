import { QuoteWithoutTpm } from '../../src/attestation/launch/refusals.ts';
import { checkOf, isEnclave, isSevSnp } from '../../src/attestation/verdict/check.ts';
import type { EvidenceVerdict, Refusal } from '../../src/attestation/verdict/verdict.ts';
import { composeHint } from '../../src/cli/verify/compose-hint.ts';
import { MORE, SOURCES } from './field-names.ts';
import type { Form } from './form.ts';

const MEASUREMENTS = `Choose a file with measurements of OS images that you trust, ${MORE}.`;
const NOT_LISTED =
  'The file with measurements does not list the expected OS image. Check with the owner that both are of the image that runs.';
const ENCLAVE = 'A Nitro Enclave is its image: expect the hash of that, and no compose file.';
const IMAGE_TYPE =
  'This page cannot tell a development image, which lets the host log in. “dstack verify --image-url” can.';
const CONNECTION = 'A browser cannot check that its connection ends in this machine. “dstack verify” can.';

/** Advice for refusals that a field of the page resolves. */
const BY_CODE: Readonly<Partial<Record<Refusal['code'], string>>> = {
  ISSUER_UNKNOWN: `Only simulated hardware has a root other than its vendor's. For a test, choose that root ${SOURCES}.`,
  COLLATERAL_UNAVAILABLE: `The vendor's service may be down, or closed to browsers. Try again, or choose a file of “dstack collateral fetch” ${SOURCES}.`,
  SNP_ROOT_NOT_CONFIGURED:
    "Your root certificate is of another line of processors. Remove it: AMD's roots are built in.",
  IMAGE_NOT_VERIFIABLE: `The evidence does not describe its image. ${MEASUREMENTS} On GCP, verify the response of Attest or Info, not that of GetQuote.`,
  ACPI_TABLES_NOT_COMPUTABLE: MEASUREMENTS,
  APPLICATION_NOT_MEASURED:
    'This evidence lacks the event log. The application may keep it private, so ask its owner for an address that serves it.',
};

/** Sentences under the summary: what the visitor can do, and what they might overlook. */
export function notesOf(verdict: EvidenceVerdict, form: Form): readonly string[] {
  const { refusal, simulated } = verdict;
  const hasImage = checkOf(verdict.checks, 'os-image-hash').tier !== 'none' && !isEnclave(verdict.checks);
  const saysSimulated = refusal === null || refusal.code === 'SIMULATED_HARDWARE';
  return [
    composeHint(verdict, form.compose?.bytes ?? null) ?? adviceOn(verdict, form),
    ...verdict.nextSteps,
    refusal === null && !simulated && 'url' in form.source ? CONNECTION : null,
    refusal === null && !simulated && hasImage ? IMAGE_TYPE : null,
    simulated && !saysSimulated ? 'This evidence is of simulated hardware.' : null,
  ].filter((note) => note !== null);
}

function adviceOn({ checks, refusal }: EvidenceVerdict, { snpMinimum, measurements }: Form): string | null {
  const failed = checks.find((check) => check.refusal !== null);
  if (failed === undefined || refusal === null) {
    const { tier, value } = checkOf(checks, 'gpus');
    return tier === 'none' && value !== null
      ? `To check the GPUs, enter ${String(value)} as their number ${MORE}.`
      : null;
  }
  if (refusal instanceof QuoteWithoutTpm) return null;
  if (failed.name === 'revocation') return null;
  if (refusal.code === 'TCB_STATUS_NOT_ACCEPTED' && isSevSnp(checks) && snpMinimum !== undefined)
    return `The firmware of SEV-SNP is compared with the file of minimum firmware ${MORE}.`;
  if (refusal.code === 'APPLICATION_NOT_MEASURED' && isEnclave(checks)) return ENCLAVE;
  if (refusal.code === 'IMAGE_NOT_VERIFIABLE' && measurements !== undefined) return NOT_LISTED;
  return BY_CODE[refusal.code] ?? null;
}
