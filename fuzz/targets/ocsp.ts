import { parseOcspResponse } from '../../src/lib/x509/ocsp.ts';
import { mutateDer } from '../engine/der-mutator.ts';
import { checkBounded } from '../engine/properties.ts';
import type { Target } from '../engine/target.ts';

/** Answers of OCSP services. */
export const target: Target = {
  maxLength: 1 << 13,
  refusals: new Set([
    'OCSP_MALFORMED',
    'CERTIFICATE_MALFORMED',
    'CERTIFICATE_VERSION_UNSUPPORTED',
    'EXTENSION_DUPLICATE',
  ]),
  dictionary: [
    Uint8Array.of(0x0a, 1, 0),
    Uint8Array.of(0xa1, 0x11, 0x18, 0x0f),
    Uint8Array.of(0x82, 0),
    Uint8Array.of(0x30, 0x80),
  ],
  mutators: [mutateDer],
  run: (input) => {
    const { data, signature, signer } = parseOcspResponse(input);
    checkBounded([data, signature, signer?.raw ?? new Uint8Array()], input);
  },
};
