import { timingSafeEqual } from 'node:crypto';
import { isOrdered } from '../../attestation/evidence/ordered.ts';
import { claimsOfProof, PROOF_BYTES, type ProofEpochs } from '../../lib/crypto/key-proof.ts';
import { AppraisalError } from '../../lib/errors/appraisal-error.ts';
import { compromiseOf, type Grant, isCompromised } from '../epochs/compromised-keys.ts';
import type { EpochRequest } from '../epochs/grant-epochs.ts';

export interface ProofRequest extends Pick<EpochRequest, 'verified' | 'boundMachine'> {
  /** Empty or missing for none. */
  readonly proof?: Uint8Array | undefined;
  /** True for SignCert, which upstream's agent and gateway call without one. */
  readonly needsNoProof?: boolean;
}

export interface ProofRules {
  readonly insecureKeysWithoutProof: boolean;
  /** Unix seconds. */
  readonly clock: () => number;
}

export interface Allowed extends Grant {
  /** 20 bytes, hex. */
  readonly appId: string;
}

/**
 * Demands that the caller has a key of the application already, if its evidence is of a kind that the application can
 * order for a visitor (spec/key-release.md section 5.4).
 * @throws AppraisalError PROOF_MISSING, PROOF_INVALID, PROOF_EXPIRED, KEYS_LEAKED
 */
export function checkProof(request: ProofRequest, allowed: Allowed, rules: ProofRules): void {
  const { verified, boundMachine, needsNoProof = false } = request;
  if (needsNoProof || rules.insecureKeysWithoutProof || allowed.decision.insecureKeysWithoutProof === true) return;
  if (!isOrdered(verified) && !(boundMachine && isOrdered(boundMachine))) return;
  const proven = provenEpochs(request, allowed, rules);
  if (proven === null)
    throw new AppraisalError(
      'PROOF_MISSING',
      "evidence of a running application needs a proof, since a visitor may have ordered it. Ask the guest agent, or give the proof key. Only insecureKeysWithoutProof in the application's policy entry, or core.insecure_keys_without_proof, waives that",
    );
  if (isCompromised(proven, compromiseOf(allowed.decision, allowed.keyring)))
    throw new AppraisalError(
      'KEYS_LEAKED',
      `the proof is made with keys of root epoch ${proven.rootEpoch} and app epoch ${proven.appEpoch}, which have leaked, so it gets no keys and no identity: boot the machine again`,
    );
}

/**
 * Verifies the caller's proof, and returns the epochs of the key that made it. Returns null if the caller sent none.
 * @throws AppraisalError PROOF_INVALID, PROOF_EXPIRED
 */
export function provenEpochs(
  { verified, proof = new Uint8Array() }: ProofRequest,
  { appId, keyring }: Allowed,
  { clock }: ProofRules,
): ProofEpochs | null {
  if (proof.length === 0) return null;
  const claims = claimsOfProof(proof);
  if (claims === null) throw invalid(`must have ${PROOF_BYTES} bytes`);
  if (claims.rootEpoch >= keyring.epochs.length) throw invalid('names a root epoch that this KMS lacks');
  const { deriver } = keyring.at(claims.rootEpoch);
  if (!timingSafeEqual(proof, deriver.proof(Buffer.from(appId, 'hex'), claims, verified.reportData)))
    throw invalid(
      `is not one for this evidence, by this application's proof key of root epoch ${claims.rootEpoch} and app epoch ${claims.appEpoch}`,
    );
  if (Math.floor(clock()) > claims.end)
    throw new AppraisalError('PROOF_EXPIRED', 'the proof has ended with its certificate: ask for a new certificate');
  return claims;
}

function invalid(problem: string): AppraisalError {
  return new AppraisalError('PROOF_INVALID', `the proof ${problem}`);
}
