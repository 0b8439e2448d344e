import { P256PublicKey } from '../../lib/crypto/p256-public-key.ts';
import { equalBytes, latin1 } from '../../lib/encoding/bytes.ts';
import { assertAllWithin } from '../../lib/x509/time-window.ts';
import type { QuoteAuth } from '../tdx/quote-auth.ts';
import type { CheckedCollateral } from './checked-collateral.ts';
import { type CheckedPck, checkPck } from './pck-chain.ts';
import { MAX_REMEMBERED_LENGTH, platformMemory } from './platform-memory.ts';
import { checkQuotingEnclave } from './qe-report.ts';
import type { TcbJudgement } from './tcb-status.ts';

/** An attestation key certified by a genuine quoting enclave on a certified platform. */
export interface CertifiedAttestationKey {
  /** Copy of the checked bytes. */
  readonly bytes: Uint8Array;
  readonly pck: CheckedPck;
  readonly qeStatus: TcbJudgement;
  /** null when the key is not a point on the curve; no signature verifies with such a key. */
  readonly attestationKey: P256PublicKey | null;
}

/** Exported for tests and benchmarks. */
export const attestationKeys = platformMemory<CertifiedAttestationKey>();

/**
 * Steps 5 to 8 of notes/attestation.md section 6.3. A quoting enclave keeps its key for a long time, so every quote of a
 * platform has the same bytes here. The result is remembered; its validity in time is checked every time.
 * @param now unix seconds
 * @throws VerificationError
 */
export function checkAttestationKey(checked: CheckedCollateral, auth: QuoteAuth, now: number): CertifiedAttestationKey {
  const { endorsement: bytes } = auth;
  // Lookup key: the signature of the QE report. A hit counts only when all bytes are equal.
  const memoryKey = latin1(auth.qeReportSignature);
  const memory = attestationKeys(checked);
  const known = memory.get(memoryKey);
  if (known !== undefined && equalBytes(known.bytes, bytes)) {
    assertAllWithin(known.pck.windows, now);
    return known;
  }
  const pck = checkPck(checked, auth.certification, now);
  const qeStatus = checkQuotingEnclave(auth, pck.key, checked.qeIdentity);
  const endorsement: CertifiedAttestationKey = {
    bytes: new Uint8Array(bytes),
    pck,
    qeStatus,
    attestationKey: P256PublicKey.from(auth.attestationKey),
  };
  if (bytes.length <= MAX_REMEMBERED_LENGTH) memory.set(memoryKey, endorsement);
  return endorsement;
}
