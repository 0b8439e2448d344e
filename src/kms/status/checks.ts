import { AppraisalError } from '../../lib/errors/appraisal-error.ts';
import { messageChain } from '../../lib/errors/base.ts';
import { CollateralError } from '../../lib/errors/collateral-error.ts';
import { EvidenceSourceError } from '../../lib/errors/evidence-source-error.ts';
import { PolicyError, PolicyWentBack } from '../../lib/errors/policy-error.ts';
import { VerificationError } from '../../lib/errors/verification-error.ts';
import type { CacheState } from '../../verifier/collateral/collateral-cache.ts';
import type { CollateralCacheConfig } from '../../verifier/config/collateral-config.ts';
import { DeviceNotListed } from '../policy/device-refusals.ts';
import type { SelfAuthorization } from '../self/self-authorization.ts';
import { certificateEnd } from '../../lib/x509/certificate-end.ts';
import { madeAt } from '../../lib/x509/validity.ts';
import { CLOCK_TOLERANCE } from '../../verifier/collateral/verification-clock.ts';
import { GREATEST_LEADS } from '../../lib/x509/ending.ts';
import type { KmsEndings } from '../health/kms-endings.ts';
import { endingProblems } from '../health/ending-problems.ts';
import type { Problem, Readiness } from '../health/readiness.ts';

const DAY = 86_400;
/** Refreshes of collateral that may fail in a row without a warning. */
const MISSED_REFRESHES = 2;
/** Bytes left on the disk of the audit log below which it is a warning: some 60,000 records. */
const LITTLE_DISK = 64 * 1024 * 1024;
/** Milliseconds for which a clock that was set back is a warning. It may have been wrong before, by years. */
const SET_BACK_MS = DAY * 1000;

export const WITHOUT_AMD_LIST = 'mend core.attestation.urls.amd_kds or collateral_file';

/** The parts of a KMS that the checks read. */
export interface WatchedServices {
  readonly readiness: Readiness;
  readonly policy: { assertUsable(): Promise<void>; warnings(): readonly Problem[] };
  readonly sources: {
    readonly time: { readonly signedAt: number };
    state(): Omit<CacheState, 'entries'> | null;
    hasUnreadRevocations(): boolean;
  };
  readonly endings: Pick<KmsEndings, 'ofVendors' | 'ofServers'>;
  readonly forecast: { ownProblem(): Problem | null };
  /** Product lines whose last machine was refused for lack of AMD's revocation list. */
  readonly withoutAmdList: ReadonlySet<string>;
  /** Unix seconds. */
  readonly clock: () => number;
  readonly config: {
    readonly enforceSelfAuthorization: boolean;
    readonly attestation: { readonly collateralCache: Omit<CollateralCacheConfig, 'directory'> };
  };
}

export interface ServingConditions {
  readonly self: SelfAuthorization;
  /** PEM of the certificates in use, by the name of each. */
  readonly shown: ReadonlyMap<string, string>;
  /** Certificate of the KMS before this start, PEM: it tells when that was. */
  readonly earlierCert: string;
  /** Reasons why the audit log, or its next file, cannot be written; null when all is well. */
  readonly audit: {
    readonly problem: string | null;
    readonly nextProblem: string | null;
    readonly freeBytes: number | null;
  };
}

/** Adds the checks of a KMS that has its keys. `docs/guides/operations.md` says why each of them fails or warns. */
export function watchServingKms(
  services: WatchedServices,
  { self, shown, earlierCert, audit }: ServingConditions,
): void {
  const { readiness, sources, endings, clock } = services;

  readiness.set('policy', async () => {
    // Together, so that they share one answer of the policy.
    const [ofPolicy, ofPlatform] = await Promise.all([policyProblem(services, self), ownPlatformProblem(self)]);
    return together([ofPolicy, ofPlatform, ...services.policy.warnings()]);
  });
  readiness.set('audit log', () => auditProblem(audit));
  readiness.set('certificates', () =>
    together([certificateProblem(shown, clock()), ...endingProblems(endings.ofServers(), clock())]),
  );

  let latest = Math.max(clock(), madeAt(certificateEnd(earlierCert)));
  let rightAt = performance.now();
  readiness.set('clock', () => {
    const now = clock();
    if (now >= latest || performance.now() - rightAt > SET_BACK_MS) [latest, rightAt] = [now, performance.now()];
    const { signedAt } = sources.time;
    if (now < signedAt - CLOCK_TOLERANCE)
      return failed(
        'the clock is wrong',
        `it is earlier than ${time(signedAt)}, when a vendor signed collateral that this KMS has`,
      );
    if (now < latest - CLOCK_TOLERANCE)
      return warning('the clock was set back', `this KMS has seen ${time(latest)}, and now it is ${time(now)}`);
    return null;
  });

  readiness.set('collateral', () =>
    together([
      ...endingProblems(endings.ofVendors(), clock()),
      ...collateralProblems(services),
      services.forecast.ownProblem(),
    ]),
  );
}

/** All replicas ask the same services, and known machines are verified without them. So these are warnings. */
function collateralProblems({ sources, withoutAmdList, config }: WatchedServices): readonly Problem[] {
  const problems: Problem[] = [];
  const warn = (reason: string, detail: string): void => void problems.push(warning(reason, detail));
  if (withoutAmdList.size > 0)
    warn(
      "SEV-SNP machines were refused for lack of AMD's revocation list",
      `none of ${[...withoutAmdList].join(', ')} has passed since: ${WITHOUT_AMD_LIST}`,
    );
  if (sources.hasUnreadRevocations())
    problems.push({
      status: 'warning',
      reason: 'stored revocations cannot be read, so revoked machines may get keys',
      detail: 'mend the disk of collateral_cache_dir, or the file in it that the log names',
      risksRevocation: true,
    });
  const age = sources.state()?.oldestSeconds ?? 0;
  if (age >= (1 + MISSED_REFRESHES) * config.attestation.collateralCache.refreshSeconds)
    warn('collateral cannot be refreshed', `some of it was confirmed ${Math.floor(age / 3600)} hours ago`);
  return problems;
}

export async function policyProblem(
  { config, policy }: Pick<WatchedServices, 'config' | 'policy'>,
  self: SelfAuthorization,
): Promise<Problem | null> {
  try {
    // This replica would refuse all callers; another may serve them.
    await (config.enforceSelfAuthorization ? self.checkRecent() : policy.assertUsable());
    // Only to learn of rotations, which the check of the root epochs then reports.
    if (!config.enforceSelfAuthorization) await self.checkRecent().catch(() => undefined);
    return null;
  } catch (error) {
    const cause = error instanceof Error ? error.cause : null;
    const wentBack = [error, cause].find((one) => one instanceof PolicyWentBack);
    if (wentBack !== undefined) return failed('the policy lacks a revision that was in force', wentBack.message);
    return failed(whyNotAuthorized(cause), messageChain(error));
  }
}

async function ownPlatformProblem(self: SelfAuthorization): Promise<Problem | null> {
  const refusal = await self.checkGate().catch((error: unknown) => error);
  if (!(refusal instanceof AppraisalError)) return null;
  return failed('this KMS excludes the platform that it runs on, so agents and replicas get no keys', refusal.message);
}

/** The policy is asked only once the KMS has verified its own evidence. */
function whyNotAuthorized(cause: unknown): string {
  if (cause instanceof CollateralError) return "the collateral for this KMS's own evidence cannot be had";
  if (cause instanceof EvidenceSourceError) return 'this KMS gets no evidence of its own machine';
  if (cause instanceof VerificationError || cause instanceof AppraisalError) return 'this KMS refuses its own evidence';
  if (cause instanceof DeviceNotListed) return 'the release policy does not list the device of this KMS';
  if (cause instanceof PolicyError && cause.code === 'EPOCH_NOT_HELD')
    return 'this KMS does not serve the root that the policy names';
  return 'the release policy does not allow this KMS to run, or gives no answer';
}

export function auditProblem(audit: ServingConditions['audit']): Problem | null {
  if (audit.problem !== null)
    return failed('releases cannot be recorded for some or all applications, so those get no keys', audit.problem);
  if (audit.nextProblem !== null) return warning('the audit log will be full soon', audit.nextProblem);
  if (audit.freeBytes === null || audit.freeBytes >= LITTLE_DISK) return null;
  return warning('the disk of the audit log is nearly full', `${Math.floor(audit.freeBytes / 2 ** 20)} MiB are free`);
}

function certificateProblem(shown: ReadonlyMap<string, string>, now: number): Problem | null {
  const ends = [...shown].map(([name, pem]) => ({ name, end: certificateEnd(pem) })).sort((a, b) => a.end - b.end);
  const [first] = ends;
  if (first === undefined || first.end > now + GREATEST_LEADS['kms-certificate']) return null;
  const detail = `${first.name}: ${time(first.end)}`;
  return first.end < now ? failed('a certificate has ended', detail) : warning('a certificate ends soon', detail);
}

/** One result that hides none of the problems. */
function together(results: readonly (Problem | null)[]): Problem | null {
  const problems = results.filter((problem) => problem !== null);
  if (problems.length === 0) return null;
  const all = (field: 'reason' | 'detail'): string => [...new Set(problems.map((one) => one[field]))].join('; ');
  return {
    status: problems.some(({ status }) => status === 'failed') ? 'failed' : 'warning',
    reason: all('reason'),
    detail: all('detail'),
    ...(problems.some((one) => one.risksRevocation) && { risksRevocation: true }),
  };
}

const time = (seconds: number): string => new Date(seconds * 1000).toISOString();

function failed(reason: string, detail: string): Problem {
  return { status: 'failed', reason, detail };
}

function warning(reason: string, detail: string): Problem {
  return { status: 'warning', reason, detail };
}
