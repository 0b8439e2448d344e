import { isOfKeyService } from '../../../attestation/certificate-fetcher.ts';
import type { KmsConfig } from '../../../kms/config/kms-config.ts';
import { readConfiguredText } from '../../../lib/config/load-file.ts';
import { trustRoots } from '../../../verifier/config/trust.ts';
import { messageChain } from '../../../lib/errors/base.ts';
import { type Ending, stateOf } from '../../../lib/x509/ending.ts';
import { endingsIn, intelEnding } from '../../../verifier/collateral/published-endings.ts';
import { SILENT } from '../../../lib/log/log.ts';
import { CollateralFile, MAX_FILE_BYTES } from '../../../verifier/collateral/collateral-file.ts';
import { acceptanceOf } from '../../../verifier/collateral/collateral-source.ts';
import { contentsOfText } from '../../collateral/contents.ts';
import { dateText } from '../../collateral/describe.ts';
import { judgePublished } from '../../collateral/published.ts';
import { parseCertificate } from '../../../lib/x509/certificate.ts';
import { CLOCK_TOLERANCE, VerificationClock } from '../../../verifier/collateral/verification-clock.ts';
import { fault, type Outcome } from './trial.ts';

/** One set of Intel's, or one certificate or list of another vendor. */
type Part = { readonly vendor: 'Intel' | 'AMD' | 'Google' } & (
  | { readonly endsAt: number }
  | { readonly refusal: unknown }
);

/**
 * A part that does not verify is a warning while other machines can still be verified.
 * @param isOnIntel whether the KMS runs on TDX, which is the only sign that its applications do
 */
export async function judgeFile(path: string, config: KmsConfig, isOnIntel: boolean): Promise<Outcome> {
  void new CollateralFile(path, SILENT);
  const { parts, endings, time } = await readParts(path, config);
  const clockFault = wrongClock(time.signedAt);
  if (clockFault !== null) return clockFault;
  const refused = parts.find((part) => 'refusal' in part);
  if (refused !== undefined) {
    const isOfIntel = refused.vendor === 'Intel';
    const says = `${isOfIntel ? 'TDX machines are refused' : 'a part cannot be used'}: ${messageChain(refused.refusal)}`;
    const stillServes = !(isOfIntel && isOnIntel) || verifiesSome(parts, 'Intel');
    return {
      ...fault(says, { stillServes }),
      ...(stillServes && { untried: 'whether an application needs the refused collateral' }),
    };
  }
  // Nitro Enclaves need none. The row of the evidence fails if this machine does.
  if (parts.length === 0) return { status: 'warning', says: 'has no collateral of Intel, AMD or Google' };
  const end = Math.min(...parts.flatMap((part) => ('endsAt' in part ? [part.endsAt] : [])));
  const soon = endings.flatMap((one) => (one.end === null || stateOf(one, time.now()) === 'ok' ? [] : [one.end]));
  if (soon.length > 0) return { status: 'warning', says: `ends at ${dateText(Math.min(...soon))}: renew it` };
  const vendors = ['Intel', 'AMD', 'Google'].filter((name) => parts.some(({ vendor }) => vendor === name));
  const scope = `it has collateral of ${vendors.join(', ')}${vendors.includes('Intel') ? '' : ', and nothing for TDX machines'}`;
  return { status: 'ok', says: `can be read, and verifies until ${dateText(end)}; ${scope}` };
}

/** True if the KMS has a collateral file that verifies for some machines to which it releases keys. */
export async function hasUsableFile(config: KmsConfig): Promise<boolean> {
  const { collateralFile } = config.attestation;
  if (collateralFile === null) return false;
  const { parts } = await readParts(collateralFile, config);
  return verifiesSome(parts, 'Intel') || (config.sevSnpKeyRelease && verifiesSome(parts, 'AMD'));
}

function verifiesSome(parts: readonly Part[], vendor: Part['vendor']): boolean {
  return parts.some((part) => part.vendor === vendor && 'endsAt' in part);
}

async function readParts(
  path: string,
  { attestation }: KmsConfig,
): Promise<{ parts: readonly Part[]; endings: readonly Ending[]; time: VerificationClock }> {
  const time = new VerificationClock(() => Date.now() / 1000, SILENT);
  const { tdx, gcpTpm, sevSnp } = trustRoots(attestation.rootCa, SILENT, true);
  const { maxAgeSeconds } = attestation.collateralCache;
  const accept = acceptanceOf({ root: tdx, clock: time.now, maxAgeSeconds, signed: time.advance });
  const parts: Part[] = [];
  const { sets, published } = await contentsOfText(readConfiguredText(path, MAX_FILE_BYTES)).catch(
    (refusal: unknown) => {
      parts.push({ vendor: 'Intel', refusal });
      return { sets: [], published: [] };
    },
  );
  for (const [wanted, collateral] of sets)
    try {
      parts.push({ vendor: 'Intel', endsAt: accept(collateral, wanted).validUntil });
    } catch (refusal) {
      parts.push({ vendor: 'Intel', refusal });
    }
  const amd = Object.values(sevSnp).flatMap((root) => (root === null ? [] : [parseCertificate(root)]));
  for (const vendor of ['AMD', 'Google'] as const) {
    const answers = published.filter(({ kind }) => isOfKeyService(kind) === (vendor === 'AMD'));
    for (const { validity, refusal } of judgePublished(answers, { vtpm: [parseCertificate(gcpTpm)], amd }, time.now()))
      parts.push(validity === null ? { vendor, refusal } : { vendor, endsAt: validity.endsAt });
  }
  const ofIntel = parts.flatMap((part) =>
    part.vendor === 'Intel' && 'endsAt' in part ? [intelEnding(part.endsAt, maxAgeSeconds)] : [],
  );
  return { parts, endings: [...ofIntel, ...endingsIn(published)], time };
}

/** A KMS with this clock would not be ready. */
export function wrongClock(signedAt: number): Outcome | null {
  if (Date.now() / 1000 >= signedAt - CLOCK_TOLERANCE) return null;
  return { status: 'failed', says: `was signed at ${dateText(signedAt)}, so the clock is wrong: set it` };
}
