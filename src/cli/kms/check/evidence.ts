import { randomBytes } from 'node:crypto';
import { createCollateralSources } from '../../../app/collateral-sources.ts';
import { chooseKmsEvidence } from '../../../app/kms/evidence.ts';
import { appraise } from '../../../attestation/appraisal/appraise.ts';
import type { CollateralGetter } from '../../../attestation/collateral.ts';
import { type Attestation } from '../../../attestation/evidence/attestation.ts';
import { createAttestationVerifier } from '../../../attestation/evidence/attestation-verifier.ts';
import type { VerifiedAttestation } from '../../../attestation/evidence/verified.ts';
import type { Sources } from '../../../attestation/sources.ts';
import type { Environment } from '../../../http/client/environment.ts';
import { defaultAgentAddress } from '../../../kms/self/agent-http.ts';
import type { KmsConfig } from '../../../kms/config/kms-config.ts';
import { ownGateProblem } from '../../../kms/authorization/release-gate.ts';
import { AppraisalError } from '../../../lib/errors/appraisal-error.ts';
import { messageChain } from '../../../lib/errors/base.ts';
import { CollateralError } from '../../../lib/errors/collateral-error.ts';
import { SILENT } from '../../../lib/log/log.ts';
import { acceptanceOf } from '../../../verifier/collateral/collateral-source.ts';
import { trustRoots } from '../../../verifier/config/trust.ts';
import { cachedSources } from './cache.ts';
import { hasUsableFile } from './collateral-file.ts';
import { fault, type Trial, trial } from './trial.ts';

/** Milliseconds for an agent's evidence. A busy machine needs several seconds. */
const EVIDENCE_MS = 15_000;

const clock = (): number => Date.now() / 1000;

/** One piece of this machine's evidence, made and verified once: devices are slow, and AMD limits requests. */
export interface OwnMachine {
  readonly made: Promise<Attestation>;
  readonly checked: Promise<Checked>;
}

interface Checked {
  readonly verified: VerifiedAttestation;
  /** No service delivered its collateral. */
  readonly usedCache: boolean;
}

export function attestOwnMachine(config: KmsConfig, environment: Environment): OwnMachine {
  const made = chooseKmsEvidence(config.evidence, { clock, environment, log: SILENT }).then((source) =>
    source.attest(randomBytes(64), { signal: AbortSignal.timeout(EVIDENCE_MS) }),
  );
  const checked = made.then((attestation) => verify(attestation, config));
  // Each row that needs it reports the failure.
  checked.catch(() => undefined);
  return { made, checked };
}

/** Whether this KMS can prove what it is. */
export function tryEvidence(config: KmsConfig, own: OwnMachine): Promise<Trial> {
  const { evidence, enforceSelfAuthorization, appraisal } = config;
  const tried =
    evidence.source === 'agent'
      ? `guest agent at ${evidence.address ?? defaultAgentAddress()}`
      : `core.evidence.source = "${evidence.source}"`;
  return trial('evidence', tried, async () => {
    const { platform } = await own.made;
    try {
      const { verified, usedCache } = await own.checked;
      // The firmware of SEV-SNP has a status only by the policy's minimum.
      if (verified.platform.kind !== 'sev-snp') appraise(verified, appraisal);
      if (usedCache)
        return { status: 'warning', says: 'makes evidence that verifies only with the cache, until that expires' };
      return evidence.source === 'development'
        ? { status: 'warning', says: 'imitated hardware, which proves nothing' }
        : { says: 'makes evidence that verifies' };
    } catch (error) {
      const how = isCollateralMissing(error) ? ', which was not verified' : ' that this KMS refuses';
      const isExcluded = ownGateProblem(platform, config) !== null;
      const stillServes = !enforceSelfAuthorization && (isExcluded || (await sparesOthers(error, config)));
      return {
        ...fault(`makes evidence${how}: ${messageChain(error)}`, { stillServes }),
        ...(stillServes && { untried: 'whether this KMS accepts the evidence of any machine' }),
      };
    }
  });
}

/** Applications are verified by the same code and sources. True if this refusal may concern this machine alone. */
async function sparesOthers(error: unknown, config: KmsConfig): Promise<boolean> {
  if (error instanceof AppraisalError) return error.code !== 'TCB_EVALUATION_TOO_OLD';
  if (!(error instanceof CollateralError) || error.revokedBy !== null) return true;
  // A file may have been made for the machines of the applications only.
  return error.code === 'COLLATERAL_UNAVAILABLE' && hasUsableFile(config);
}

async function verify(evidence: Attestation, { attestation }: KmsConfig): Promise<Checked> {
  const roots = trustRoots(attestation.rootCa, SILENT, true);
  // Without the cache, which this command must not write to.
  const places = { ...attestation, collateralCache: { ...attestation.collateralCache, directory: null } };
  const { collateral, certificates, time, close } = createCollateralSources(places, { roots, clock, log: SILENT });
  const { amdKdsUrl } = attestation;
  const under = (sources: Pick<Sources, 'collateral' | 'certificates'>): Promise<VerifiedAttestation> =>
    time.guarding(createAttestationVerifier({ ...sources, roots, amdKdsUrl, clock: time.now })).verify(evidence);
  const cache = await cachedSources(attestation);
  try {
    const fetched = cache?.revocations.over(collateral) ?? collateral;
    return { verified: await under({ collateral: fetched, certificates }), usedCache: false };
  } catch (error) {
    if (cache === null || !isCollateralMissing(error)) throw error;
    const { maxAgeSeconds } = attestation.collateralCache;
    const accept = acceptanceOf({ root: roots.tdx, clock: time.now, maxAgeSeconds, signed: time.advance });
    const getCollateral: CollateralGetter['getCollateral'] = async (wanted, genuine) => {
      const stored = await cache.collateral.getCollateral(wanted, genuine);
      accept(stored, wanted);
      return stored;
    };
    const verified = await under({
      collateral: { ...cache.collateral, getCollateral },
      certificates: cache.certificates,
    }).catch((ofCache: unknown) => Promise.reject(isCollateralMissing(ofCache) ? error : ofCache));
    return { verified, usedCache: true };
  } finally {
    await close();
  }
}

function isCollateralMissing(error: unknown): boolean {
  return error instanceof CollateralError && error.revokedBy === null;
}
