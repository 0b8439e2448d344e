import { checkPckCrl } from '../../../attestation/dcap/accept-collateral.ts';
import { COMMON_TARGETS, DEFAULT_PCCS_URL, requestCommonParts } from '../../../attestation/dcap/ask-pccs.ts';
import { checkQeIdentity } from '../../../attestation/dcap/checked-collateral.ts';
import { pccsBase } from '../../../attestation/dcap/pccs-answers.ts';
import { parseQeIdentity } from '../../../attestation/dcap/qe-identity.ts';
import { checkAnchor } from '../../../attestation/dcap/trust-anchor.ts';
import type { KmsConfig } from '../../../kms/config/kms-config.ts';
import { trustRoots } from '../../../verifier/config/trust.ts';
import { messageChain } from '../../../lib/errors/base.ts';
import { CollateralError } from '../../../lib/errors/collateral-error.ts';
import { SILENT } from '../../../lib/log/log.ts';
import { acceptanceOf } from '../../../verifier/collateral/collateral-source.ts';
import { pccsGetter } from '../../../verifier/collateral/pccs-endpoint.ts';
import { HttpClient } from '../../../http/client/client.ts';
import { addressOf } from '../../../http/client/failures.ts';
import { contentsOfDirectory } from '../../collateral/contents.ts';
import { VerificationClock } from '../../../verifier/collateral/verification-clock.ts';
import { cachedSources, cacheExists } from './cache.ts';
import { judgeFile, wrongClock } from './collateral-file.ts';
import type { OwnMachine } from './evidence.ts';
import { fault, type Outcome, PATIENCE_MS, type Trial, trial } from './trial.ts';

/** Tries to get Intel's collateral from each PCCS, or from the collateral file if one is set. */
export function tryCollateral(config: KmsConfig, own?: Pick<OwnMachine, 'made'>): readonly Promise<Trial>[] {
  const { attestation, sevSnpKeyRelease } = config;
  const { collateralFile, pccsUrls } = attestation;
  if (collateralFile !== null)
    return [
      trial('collateral', collateralFile, async () => {
        const kind = (await own?.made.catch(() => null))?.platform.kind ?? 'tdx';
        return judgeFile(collateralFile, config, kind === 'tdx' || kind === 'gcp-tdx');
      }),
    ];
  const urls = pccsUrls.length === 0 ? [DEFAULT_PCCS_URL] : pccsUrls;
  const without = async (cause: unknown): Promise<Outcome> => {
    const says = `Intel's collateral is missing, so TDX machines that need it get no keys: ${messageChain(cause)}`;
    // No setting excludes TDX machines, so the KMS's own platform is the only sign that it works without Intel.
    const isOnAmd = sevSnpKeyRelease && (await own?.made.catch(() => null))?.platform.kind === 'sev-snp';
    const isOutage = cause instanceof CollateralError && cause.code === 'COLLATERAL_UNAVAILABLE';
    return fault(says, { stillServes: isOnAmd && isOutage });
  };
  return urls.map((url) =>
    trial('collateral', `GET ${addressOf(pccsBase(url) + COMMON_TARGETS.qeIdentity)}`, () =>
      judgeService(url, attestation).catch(without),
    ),
  );
}

/** A KMS is not ready while its clock is behind the collateral that it has stored. */
export async function tryCollateralCache({ attestation }: KmsConfig): Promise<readonly Trial[]> {
  const { directory } = attestation.collateralCache;
  if (attestation.collateralFile !== null || directory === null) return [];
  const judge = async (): Promise<Outcome> => {
    const time = new VerificationClock(() => Date.now() / 1000, SILENT);
    const root = trustRoots(attestation.rootCa, SILENT, true).tdx;
    const accept = acceptanceOf({ root, clock: time.now, maxAgeSeconds: null, signed: time.advance });
    const { sets, lostRevocations } = await contentsOfDirectory(directory, [root], { err: () => undefined });
    if (lostRevocations !== null) return { status: 'failed', says: `may accept a revoked machine: ${lostRevocations}` };
    // The KMS passes over what has expired or is damaged.
    await Promise.allSettled(sets.map(async ([wanted, collateral]) => accept(collateral, wanted)));
    return (
      wrongClock(time.signedAt) ?? {
        status: 'ok',
        says: "has nothing of Intel's from after this clock's time; the rest was not checked",
      }
    );
  };
  const unread = (error: unknown): Outcome => ({
    status: 'warning',
    says: `not checked: ${messageChain(error)}`,
    untried: 'the collateral cache',
  });
  const outcome = await cacheExists(directory)
    .then((exists) => (exists ? judge() : null))
    .catch(unread);
  return outcome === null ? [] : [{ subject: 'collateral cache', tried: directory, ...outcome }];
}

async function judgeService(url: string, attestation: KmsConfig['attestation']): Promise<Outcome> {
  const { maxAgeSeconds } = attestation.collateralCache;
  const http = new HttpClient();
  const get = pccsGetter(http, url, { timeoutMs: PATIENCE_MS, rateLimit: { waitMs: PATIENCE_MS } });
  const sent = await requestCommonParts(url, get).finally(() => http.close());
  const parts = (await cachedSources(attestation))?.revocations.applyTo(sent) ?? sent;
  const { id, issueDate } = parseQeIdentity(parts.qeIdentity);
  const now = Math.max(Date.now() / 1000, issueDate);
  const anchor = checkAnchor(trustRoots(attestation.rootCa, SILENT, true).tdx, parts, now);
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
