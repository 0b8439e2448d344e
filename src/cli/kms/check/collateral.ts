import { existsSync } from 'node:fs';
import { isOfKeyService } from '../../../attestation/certificate-fetcher.js';
import { checkPckCrl } from '../../../attestation/dcap/accept-collateral.js';
import { COMMON_TARGETS, DEFAULT_PCCS_URL, requestCommonParts } from '../../../attestation/dcap/ask-pccs.js';
import { checkQeIdentity } from '../../../attestation/dcap/checked-collateral.js';
import { pccsBase } from '../../../attestation/dcap/pccs-answers.js';
import { parseQeIdentity } from '../../../attestation/dcap/qe-identity.js';
import { checkAnchor } from '../../../attestation/dcap/trust-anchor.js';
import type { KmsConfig } from '../../../kms/config/kms-config.js';
import { readConfiguredText } from '../../../lib/config/load-file.js';
import { trustRoots } from '../../../verifier/config/trust.js';
import { messageChain } from '../../../lib/errors/base.js';
import { CollateralError } from '../../../lib/errors/collateral-error.js';
import { COLLATERAL_ENDS_SOON } from '../../../kms/readiness/checks.js';
import { SILENT } from '../../../lib/log/log.js';
import { CollateralFile, MAX_FILE_BYTES } from '../../../verifier/collateral/collateral-file.js';
import { acceptanceOf } from '../../../verifier/collateral/collateral-source.js';
import { pccsGetter } from '../../../verifier/collateral/pccs-endpoint.js';
import { HttpClient } from '../../../http/client/client.js';
import { addressOf } from '../../../http/client/failures.js';
import { contentsOfDirectory, contentsOfText } from '../../collateral/contents.js';
import { dateText } from '../../collateral/describe.js';
import { judgePublished } from '../../collateral/published.js';
import { parseCertificate } from '../../../lib/x509/certificate.js';
import { CLOCK_TOLERANCE, VerificationClock } from '../../../verifier/collateral/verification-clock.js';
import type { OwnMachine } from './evidence.js';
import { type Outcome, PATIENCE_MS, type Trial, trial } from './trial.js';

/** Tries to get Intel's collateral from each PCCS, or from the collateral file if one is set. */
export function tryCollateral(
  { attestation, sevSnpKeyRelease }: KmsConfig,
  own?: Pick<OwnMachine, 'made'>,
): readonly Promise<Trial>[] {
  const { collateralFile, pccsUrls } = attestation;
  if (collateralFile !== null)
    return [
      trial('collateral', collateralFile, async () => {
        void new CollateralFile(collateralFile, () => undefined);
        return judgeFile(collateralFile, attestation);
      }),
    ];
  const urls = pccsUrls.length === 0 ? [DEFAULT_PCCS_URL] : pccsUrls;
  const without = async (cause: unknown): Promise<Outcome> => {
    const says = `Intel's collateral is missing, so TDX machines that need it get no keys: ${messageChain(cause)}`;
    // No setting excludes TDX machines, so the KMS's own platform is the only sign that it works without Intel.
    const isOnAmd = sevSnpKeyRelease && (await own?.made.catch(() => null))?.platform.kind === 'sev-snp';
    const isOutage = cause instanceof CollateralError && cause.code === 'COLLATERAL_UNAVAILABLE';
    return { status: isOnAmd && isOutage ? 'warning' : 'failed', says };
  };
  return urls.map((url) =>
    trial('collateral', `GET ${addressOf(pccsBase(url) + COMMON_TARGETS.qeIdentity)}`, () =>
      judgeService(url, attestation).catch(without),
    ),
  );
}

/** A KMS is not ready while its clock is behind the collateral that it has stored. */
export function tryCollateralCache({ attestation }: KmsConfig): readonly Promise<Trial>[] {
  const { directory } = attestation.collateralCache;
  if (attestation.collateralFile !== null || directory === null || !existsSync(directory)) return [];
  const judge = async (): Promise<Outcome> => {
    const time = new VerificationClock(() => Date.now() / 1000, SILENT);
    const root = trustRoots(attestation.rootCa, SILENT, true).tdx;
    const accept = acceptanceOf({ root, clock: time.now, maxAgeSeconds: null, signed: time.advance });
    const { sets } = await contentsOfDirectory(directory, { err: () => undefined });
    // The KMS passes over what has expired or is damaged.
    await Promise.allSettled(sets.map(async ([wanted, collateral]) => accept(collateral, wanted)));
    return (
      wrongClock(time.signedAt) ?? {
        status: 'ok',
        says: "has nothing of Intel's from after this clock's time; the rest was not checked",
      }
    );
  };
  const unread = (error: unknown): Outcome => ({ status: 'warning', says: `not checked: ${messageChain(error)}` });
  return [trial('collateral cache', directory, () => judge().catch(unread))];
}

async function judgeService(
  url: string,
  { rootCa, collateralCache: { maxAgeSeconds } }: KmsConfig['attestation'],
): Promise<Outcome> {
  const http = new HttpClient();
  const get = pccsGetter(http, url, { timeoutMs: PATIENCE_MS, rateLimit: { waitMs: PATIENCE_MS } });
  const parts = await requestCommonParts(url, get).finally(() => http.close());
  const { id, issueDate } = parseQeIdentity(parts.qeIdentity);
  const now = Math.max(Date.now() / 1000, issueDate);
  const anchor = checkAnchor(trustRoots(rootCa, SILENT, true).tdx, parts, now);
  checkQeIdentity(parts, anchor, now);
  checkPckCrl(parts, anchor, now);
  if (id !== 'TD_QE') return { status: 'failed', says: 'delivers a QE identity that is not for TDX' };
  if (now - issueDate > (maxAgeSeconds ?? Infinity))
    return { status: 'failed', says: `delivers collateral that is older than the configured ${maxAgeSeconds} s` };
  return (
    wrongClock(issueDate) ?? {
      status: 'ok',
      says: "delivers Intel's QE identity and revocation lists, which verify; TCB info was not asked for",
    }
  );
}

/** What does not verify is a warning, as in readiness: machines of other kinds may still be verified. */
async function judgeFile(
  path: string,
  { rootCa, collateralCache: { maxAgeSeconds } }: KmsConfig['attestation'],
): Promise<Outcome> {
  const time = new VerificationClock(() => Date.now() / 1000, SILENT);
  const warning = (says: string): Outcome => ({ status: 'warning', says });
  try {
    const { tdx, gcpTpm, sevSnp } = trustRoots(rootCa, SILENT, true);
    const accept = acceptanceOf({ root: tdx, clock: time.now, maxAgeSeconds, signed: time.advance });
    const { sets, published } = await contentsOfText(readConfiguredText(path, MAX_FILE_BYTES));
    const ends = sets.map(([wanted, collateral]) => accept(collateral, wanted).validUntil);
    const amd = Object.values(sevSnp).flatMap((root) => (root === null ? [] : [parseCertificate(root)]));
    for (const { validity, refusal } of judgePublished(
      published,
      { vtpm: [parseCertificate(gcpTpm)], amd },
      time.now(),
    )) {
      if (validity === null) return warning(`a part cannot be used: ${messageChain(refusal)}`);
      ends.push(validity.endsAt);
    }
    if (ends.length === 0) return warning('has no collateral of Intel, AMD or Google');
    const end = Math.min(...ends);
    if (end - time.now() < COLLATERAL_ENDS_SOON) return warning(`ends at ${dateText(end)}: renew it`);
    const vendors = [
      sets.length > 0 && 'Intel',
      published.some(({ kind }) => isOfKeyService(kind)) && 'AMD',
      published.some(({ kind }) => !isOfKeyService(kind)) && 'Google',
    ].filter(Boolean);
    const scope = `; it has collateral of ${vendors.join(', ')}${sets.length === 0 ? ', and nothing for TDX machines' : ''}`;
    return (
      wrongClock(time.signedAt) ?? { status: 'ok', says: `can be read, and verifies until ${dateText(end)}${scope}` }
    );
  } catch (error) {
    return warning(`TDX machines are refused: ${messageChain(error)}`);
  }
}

/** A KMS with this clock would not be ready. */
function wrongClock(signedAt: number): Outcome | null {
  if (Date.now() / 1000 >= signedAt - CLOCK_TOLERANCE) return null;
  return { status: 'failed', says: `was signed at ${dateText(signedAt)}, so the clock is wrong: set it` };
}
