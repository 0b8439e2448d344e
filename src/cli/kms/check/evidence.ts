import { randomBytes } from 'node:crypto';
import { createCollateralSources } from '../../../app/collateral-sources.js';
import { chooseKmsEvidence } from '../../../app/kms/evidence.js';
import { appraise } from '../../../attestation/appraisal/appraise.js';
import type { Attestation } from '../../../attestation/evidence/attestation.js';
import { createAttestationVerifier } from '../../../attestation/evidence/attestation-verifier.js';
import type { VerifiedAttestation } from '../../../attestation/evidence/verified.js';
import { defaultAgentAddress } from '../../../kms/agent-http.js';
import type { KmsConfig } from '../../../kms/config/kms-config.js';
import { messageChain } from '../../../lib/errors/base.js';
import { CollateralError } from '../../../lib/errors/collateral-error.js';
import { SILENT } from '../../../lib/log/log.js';
import { trustRoots } from '../../../verifier/config/trust.js';
import { type Trial, trial } from './trial.js';

/** Milliseconds for an agent's evidence. A busy machine needs several seconds. */
const EVIDENCE_MS = 15_000;

const clock = (): number => Date.now() / 1000;

type Environment = Readonly<Record<string, string | undefined>>;

/** One piece of this machine's evidence, made and verified once: devices are slow, and AMD limits requests. */
export interface OwnMachine {
  readonly made: Promise<Attestation>;
  readonly verified: Promise<VerifiedAttestation>;
}

export function attestOwnMachine(config: KmsConfig, environment: Environment): OwnMachine {
  const made = chooseKmsEvidence(config.evidence, { clock, environment, log: SILENT }).then((source) =>
    source.attest(randomBytes(64), { signal: AbortSignal.timeout(EVIDENCE_MS) }),
  );
  const verified = made.then((attestation) => verify(attestation, config));
  // Each row that needs it reports the failure.
  verified.catch(() => undefined);
  return { made, verified };
}

/** Whether this KMS can prove what it is. */
export function tryEvidence(
  { evidence, enforceSelfAuthorization, appraisal }: KmsConfig,
  own: OwnMachine,
): Promise<Trial> {
  const tried =
    evidence.source === 'agent'
      ? `guest agent at ${evidence.address ?? defaultAgentAddress()}`
      : `core.evidence.source = "${evidence.source}"`;
  return trial('evidence', tried, async () => {
    await own.made;
    try {
      const verified = await own.verified;
      // The firmware of SEV-SNP has a status only by the policy's minimum.
      if (verified.platform.kind !== 'sev-snp') appraise(verified, appraisal);
      return evidence.source === 'development'
        ? { status: 'warning', says: 'imitated hardware, which proves nothing' }
        : { says: 'makes evidence that verifies' };
    } catch (error) {
      if (error instanceof CollateralError)
        return { status: 'warning', says: `makes evidence, which was not verified: ${messageChain(error)}` };
      const status = enforceSelfAuthorization ? 'failed' : 'warning';
      return { status, says: `makes evidence that this KMS refuses: ${messageChain(error)}` };
    }
  });
}

async function verify(evidence: Attestation, { attestation }: KmsConfig): Promise<VerifiedAttestation> {
  const roots = trustRoots(attestation.rootCa, SILENT, true);
  // Without the cache, which this command must not write to.
  const places = { ...attestation, collateralCache: { ...attestation.collateralCache, directory: null } };
  const { collateral, certificates, time, close } = createCollateralSources(places, { roots, clock, log: SILENT });
  const { amdKdsUrl } = attestation;
  const verifier = createAttestationVerifier({ roots, collateral, certificates, amdKdsUrl, clock: time.now });
  return time.guarding(verifier).verify(evidence).finally(close);
}
