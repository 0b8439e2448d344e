import { CertificateMemory } from '../../src/attestation/certificate-memory.js';
import { verifyReference } from '../../src/attestation/gpu/reference.js';
import { nvidiaRoots } from '../../src/attestation/roots/nvidia-roots.js';
import { VerificationError } from '../../src/errors/verification-error.js';
import { check, type Target } from '../engine/target.js';

/** Of the one signed document in the corpus (spec/gpu-evidence.md section 4.4). */
const DIGEST = '80c269c216c880d6ef37633063810856db771c1f05c15cadf2a49c776b0600101ccfd9247196ecb5f71f27155ad7e2b0';
const options = { root: nvidiaRoots().reference, now: Date.UTC(2025, 9, 24) / 1000, memory: new CertificateMemory() };

/** Reference measurements of GPUs with their XML signature and its certificates. */
export const target: Target = {
  maxLength: 1 << 15,
  refusals: new Set(['GPU_REFERENCE_MALFORMED']),
  dictionary: ['<ds:Signature>', '</ds:Signature>', '<ds:Object/>', ' URI="#a"'].map((text) => Buffer.from(text)),
  mutators: [],
  run: (input) => {
    try {
      check(verifyReference(input, options).digest === DIGEST, 'nothing is accepted but what NVIDIA signed');
    } catch (cause) {
      // Any code of certificates and their paths can occur.
      if (cause instanceof VerificationError)
        throw new VerificationError('GPU_REFERENCE_MALFORMED', 'refused', { cause });
      throw cause;
    }
  },
};
