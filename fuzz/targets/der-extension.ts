import { parsePckExtension, PCK_EXTENSION_OID } from '../../src/attestation/tdx/pck-extension.js';
import { parseCertificate } from '../../src/lib/x509/certificate.js';
import { claimsOfProof } from '../../src/lib/crypto/key-proof.js';
import { readEvidence, readProof, readSpecialUsage } from '../../src/lib/x509/dstack-extensions.js';
import { certificateDistributionPoints } from '../../src/lib/x509/issuing-distribution-point.js';
import { mutateDer } from '../engine/der-mutator.js';
import { anyOf } from '../engine/properties.js';
import { check, type Target } from '../engine/target.js';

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
