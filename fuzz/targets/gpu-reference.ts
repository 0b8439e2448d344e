import { CertificateMemory } from '../../src/attestation/certificate-memory.ts';
import { verifyReference } from '../../src/attestation/gpu/reference.ts';
import { VerificationError } from '../../src/lib/errors/verification-error.ts';
import { developmentGpuRoots } from '../../src/simulator/gpu/gpu-pki.ts';
import { check, type Target } from '../engine/target.ts';

/** Of the one signed document in the corpus (notes/gpu-evidence.md section 4.4). */
const DIGEST = '949bc3b77b22c287fa0239f384c6c99a820542e4da5d29fd7f3e3ba48661ce3c4a093ccd7aacf68391f1a8ac6243342c';
const options = {
  root: developmentGpuRoots(new Uint8Array(32)).reference,
  now: Date.UTC(2025, 9, 24) / 1000,
  memory: new CertificateMemory(),
};

/** Reference measurements of GPUs with their XML signature and its certificates. */
export const target: Target = {
  maxLength: 1 << 15,
  refusals: new Set(['GPU_REFERENCE_MALFORMED']),
  dictionary: ['<Signature>', '</Signature>', '<Object/>', ' URI="#a"'].map((text) => Buffer.from(text)),
  mutators: [],
  run: (input) => {
    try {
      check(verifyReference(input, options).digest === DIGEST, 'nothing is accepted but what was signed');
    } catch (cause) {
      // Any code of certificates and their paths can occur.
      if (cause instanceof VerificationError)
        throw new VerificationError('GPU_REFERENCE_MALFORMED', 'refused', { cause });
      throw cause;
    }
  },
};
