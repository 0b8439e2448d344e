import { expect, it } from 'vitest';
import { GCP_FIRMWARE_PCR0 } from '../../../../src/attestation/appraisal/known-images.ts';
import { vendorRoots } from '../../../../src/attestation/roots/vendor-roots.ts';
import { parseTpmAttest } from '../../../../src/attestation/tpm/attest.ts';
import { gcpProjectOf } from '../../../../src/attestation/tpm/gcp-project.ts';
import { checkedPcrs, quotedPcr } from '../../../../src/attestation/tpm/pcrs.ts';
import { checkTpmSignature } from '../../../../src/attestation/tpm/signature.ts';
import { children, readDer, TAG } from '../../../../src/lib/encoding/der.ts';
import { hex, readHex } from '../../../../src/lib/encoding/hex.ts';
import { parseCertificate } from '../../../../src/lib/x509/certificate.ts';
import { verifyPath } from '../../../../src/lib/x509/path.ts';
import { parsePemChain } from '../../../../src/lib/x509/pem.ts';
import { captureJson } from '../../../support/conformance.ts';

const { nonce, pcrs, attestation } = captureJson<{
  nonce: string;
  pcrs: { sha256: Record<string, string> };
  attestation: { tpm: { ecc_p256: { attest_data: string; signature: string } }; gcp: { ak_cert_chain: string } };
}>('field/gcp/vtpm-quote.json');

/** TPMT_SIGNATURE of ECDSA with SHA-256, from DER. */
function tpmSignature(der: string): Uint8Array {
  const integers = children(readDer(readHex(der), TAG.sequence), 2);
  return readHex(`0018000b${integers.map(({ value }) => `0020${hex(value).padStart(64, '0').slice(-64)}`).join('')}`);
}

// The capture has neither a TDX quote nor Google's revocation list, so the steps are called one by one.
it("the quote of a real vTPM verifies under Google's root, and has the pinned firmware", () => {
  const message = readHex(attestation.tpm.ecc_p256.attest_data);
  const attest = parseTpmAttest(message);
  const values = Object.entries(pcrs.sha256).map(([index, value]) => ({
    index: Number(index),
    algorithm: 'sha256',
    value: readHex(value),
  }));
  expect([hex(attest.extraData), hex(quotedPcr(checkedPcrs(attest, values), 0))]).toEqual([nonce, GCP_FIRMWARE_PCR0]);

  const [leaf = new Uint8Array(), ...issuers] = parsePemChain(attestation.gcp.ak_cert_chain, 4);
  const { leafKey } = verifyPath({
    leaf: parseCertificate(leaf),
    intermediates: issuers.map((der) => parseCertificate(der)),
    anchor: parseCertificate(vendorRoots().gcpTpm ?? new Uint8Array()),
    now: 1_770_200_000,
    extendedKeyUsage: '2.23.133.8.1',
    revocation: null,
    keys: 'ec-or-rsa',
  });
  const signature = tpmSignature(attestation.tpm.ecc_p256.signature);
  expect(() => checkTpmSignature(leafKey, message, signature)).not.toThrow();
  expect(() => checkTpmSignature(leafKey, message.with(0, 0), signature)).toThrow(
    expect.objectContaining({ code: 'TPM_SIGNATURE_INVALID' }),
  );
});

it("the certificate of a real vTPM names its project's number", () => {
  const [leaf = new Uint8Array()] = parsePemChain(attestation.gcp.ak_cert_chain, 4);
  // As `openssl asn1parse` shows it.
  expect(gcpProjectOf(parseCertificate(leaf))).toBe(String(0x363b54378c));
});
