// The client's side of spec/key-release.md section 5.4.
import type { P256Key } from '../lib/crypto/p256.ts';
import { makeProof, type ProofKey } from '../lib/crypto/key-proof.ts';
import { certificateReportData } from '../lib/crypto/report-data.ts';
import { defaultValidity } from '../lib/x509/validity.ts';
import type { WantedCertificate } from './cert-signer.ts';

/**
 * Makes the proof for evidence over `reportData`; null if there is no proof key. The KMS decides whether it needs one.
 * @param end Unix seconds
 */
export type Prove = (reportData: Uint8Array, end: bigint) => Promise<Uint8Array | null>;

export function proveWith(proofKey: () => Promise<ProofKey | null> | ProofKey | null): Prove {
  return async (reportData, end) => {
    const found = await proofKey();
    return found === null ? null : makeProof(found, reportData, end);
  };
}

/** Only such a certificate may get keys. A server's key is exposed to its visitors. */
export function isForCallsToKms({ embedQuote, clientAuth, serverAuth }: WantedCertificate): boolean {
  return embedQuote && clientAuth && !serverAuth;
}

/**
 * The proof for the certificate of a random key, if that certificate is for calls to the KMS.
 * @param now Unix seconds
 */
export async function proofForCertificate(
  { spki }: P256Key,
  wanted: WantedCertificate,
  prove: Prove,
  now: number,
): Promise<Uint8Array | null> {
  if (!isForCallsToKms(wanted)) return null;
  const { notAfter } = wanted;
  const latest = BigInt(defaultValidity(now).notAfter);
  return prove(certificateReportData(spki), notAfter !== null && notAfter < latest ? notAfter : latest);
}
