import { certifiedFirmware } from '../../src/attestation/gpu/fwid.ts';
import { modelOf } from '../../src/attestation/gpu/model.ts';
import { parseCertificate } from '../../src/lib/x509/certificate.ts';
import { mutateDer } from '../engine/der-mutator.ts';
import { anyOf } from '../engine/properties.ts';
import { check, type Target } from '../engine/target.ts';

const refusals = new Set([
  'CERTIFICATE_MALFORMED',
  'CERTIFICATE_VERSION_UNSUPPORTED',
  'EXTENSION_DUPLICATE',
  'GPU_FWID_MALFORMED',
  'GPU_MODEL_UNSUPPORTED',
  'GPU_RESPONDER_UNSUPPORTED',
]);

/** Certificates of GPUs: the firmware in a device's own, and the model in that of its boot ROM. */
export const target: Target = {
  maxLength: 1 << 11,
  refusals,
  dictionary: [],
  mutators: [mutateDer],
  run: (input) => {
    const certificate = parseCertificate(input);
    anyOf(refusals, [
      () => check(certifiedFirmware(certificate).fwid.length === 48, 'firmware is named by SHA-384'),
      () => check(Buffer.from(input).includes(modelOf(certificate).chip), 'the certificate names its chip'),
    ]);
  },
};
