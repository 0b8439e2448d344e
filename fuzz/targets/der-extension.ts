import { parsePckExtension, PCK_EXTENSION_OID } from '../../src/attestation/tdx/pck-extension.ts';
import { parseCertificate } from '../../src/lib/x509/certificate.ts';
import { claimsOfProof } from '../../src/lib/crypto/key-proof.ts';
import { readEvidence, readProof, readSpecialUsage } from '../../src/lib/x509/dstack-extensions.ts';
import { certificateDistributionPoints } from '../../src/lib/x509/issuing-distribution-point.ts';
import { mutateDer } from '../engine/der-mutator.ts';
import { anyOf } from '../engine/properties.ts';
import { check, type Target } from '../engine/target.ts';

const refusals = new Set([
  'CERTIFICATE_MALFORMED',
  'CERTIFICATE_VERSION_UNSUPPORTED',
  'EXTENSION_DUPLICATE',
  'EXTENSION_MALFORMED',
  'PCK_EXTENSION_MALFORMED',
  'CRL_MALFORMED',
  'DER_MALFORMED',
]);
const DISTRIBUTION_POINTS_OID = '2.5.29.31';

/** Certificates, and the certificate extensions this project reads. */
export const target: Target = {
  maxLength: 1 << 14,
  refusals,
  dictionary: [
    Uint8Array.of(0x30, 0x80),
    Uint8Array.of(0x04, 0x84, 0xff, 0xff, 0xff, 0xff),
    Uint8Array.of(0x99),
    Uint8Array.of(0xc4, 0),
  ],
  mutators: [mutateDer],
  run: (input) => {
    const certificate = parseCertificate(input);
    const { extensions, spki } = certificate;
    check(Buffer.from(input).includes(Buffer.from(spki)), 'the key is part of the certificate');
    anyOf(refusals, [
      () => void readSpecialUsage(certificate),
      () => void readEvidence(certificate),
      () => void claimsOfProof(readProof(certificate) ?? new Uint8Array()),
      () => void certificateDistributionPoints(extensions.get(DISTRIBUTION_POINTS_OID)?.value ?? new Uint8Array()),
      () => void parsePckExtension(extensions.get(PCK_EXTENSION_OID)?.value ?? new Uint8Array()),
    ]);
  },
};
