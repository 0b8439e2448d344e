import { timingSafeEqual } from 'node:crypto';
import { isOrdered } from '../../attestation/evidence/ordered.js';
import { claimsOfProof, PROOF_BYTES, type ProofEpochs } from '../../lib/crypto/key-proof.js';
import { AppraisalError } from '../../lib/errors/appraisal-error.js';
import { NO_LEAK } from '../epochs/app-leak.js';
import type { EpochRequest } from '../epochs/grant-epochs.js';
import type { Keyring } from '../keys/keyring.js';
import type { Authorization, KeyEpochs } from '../authorization/app-authorizer.js';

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

/** The release that the policy and the rules of epochs have allowed an application. */
export interface Allowed {
  /** 20 bytes, hex. */
  readonly appId: string;
  readonly decision: Authorization;
  readonly granted: KeyEpochs;
  readonly keyring: Keyring;
}

/**
 * Demands that the caller has a key of the application already, if its evidence is of a kind that the application can
 * order for a visitor (spec/key-release.md section 5.4).
 * @throws AppraisalError PROOF_MISSING, PROOF_INVALID, PROOF_EXPIRED, KEYS_LEAKED
 */
export function checkProof(request: ProofRequest, allowed: Allowed, rules: ProofRules): void {
  const { verified, boundMachine, proof = new Uint8Array(), needsNoProof = false } = request;
  if (needsNoProof || rules.insecureKeysWithoutProof || allowed.decision.insecureKeysWithoutProof === true) return;
  if (!isOrdered(verified) && !(boundMachine && isOrdered(boundMachine))) return;
  if (proof.length === 0)
    throw new AppraisalError(
      'PROOF_MISSING',
      "evidence of a running application needs a proof, since a visitor may have ordered it. Ask the guest agent, or give the proof key. Only insecureKeysWithoutProof in the application's policy entry, or core.insecure_keys_without_proof, waives that",
    );
  const claims = claimsOfProof(proof);
  if (claims === null) throw invalid(`must have ${PROOF_BYTES} bytes`);
  const { keyring } = allowed;
  if (claims.rootEpoch >= keyring.epochs.length) throw invalid('names a root epoch that this KMS lacks');
  const { deriver } = keyring.at(claims.rootEpoch);
  if (!timingSafeEqual(proof, deriver.proof(Buffer.from(allowed.appId, 'hex'), claims, verified.reportData)))
    throw invalid(
      `is not one for this evidence, by this application's proof key of root epoch ${claims.rootEpoch} and app epoch ${claims.appEpoch}`,
    );
  if (Math.floor(rules.clock()) > claims.end)
    throw new AppraisalError('PROOF_EXPIRED', 'the proof has ended with its certificate: ask for a new certificate');
  if (isLeaked(claims, allowed) && isLater(allowed.granted, claims))
    throw new AppraisalError(
      'KEYS_LEAKED',
      `the proof is made with keys of root epoch ${claims.rootEpoch} and app epoch ${claims.appEpoch}, which have leaked, so it gets no later keys and no identity: boot the machine again`,
    );
}

/** A root that is made after a leak shuts the earlier ones out only once it is current. */
function isLeaked({ rootEpoch, appEpoch }: ProofEpochs, { decision, keyring }: Allowed): boolean {
  return (
    rootEpoch < keyring.firstSafeEpoch(decision.epochs?.rootEpoch ?? 0) ||
    appEpoch <= (decision.leakedAppEpoch ?? NO_LEAK)
  );
}

/** SVIDs and tokens are of the current epochs, which are later than any leaked one. */
function isLater(granted: KeyEpochs, proved: ProofEpochs): boolean {
  return granted.rootEpoch > proved.rootEpoch || granted.appEpoch > proved.appEpoch;
}

function invalid(problem: string): AppraisalError {
  return new AppraisalError('PROOF_INVALID', `the proof ${problem}`);
}
