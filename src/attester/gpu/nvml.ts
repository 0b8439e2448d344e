import { EvidenceSourceError } from '../../lib/errors/evidence-source-error.js';
import { loadNative } from '../../native/loader.js';
import { noGpuEvidence } from './no-gpus.js';
import { encodeBundle } from './nvidia-bundle.js';

/** By NVML's number. The name is only a hint: verifiers take the model from the certificates. */
const ARCHITECTURES: Readonly<Record<number, string>> = { 9: 'HOPPER', 10: 'BLACKWELL', 13: 'RUBIN' };

/**
 * Has the library of NVIDIA's driver collect a bundle of the GPUs. It cannot ask switches.
 * @throws EvidenceSourceError NOT_THIS_PLATFORM without GPUs in confidential mode; DEVICE_FAILED, DEVICE_TIMEOUT
 */
export async function askNvml(libraryPath: string, nonce: Uint8Array, deadlineMs: number): Promise<Uint8Array> {
  try {
    const gpus = await loadNative().nvmlEvidence({ libraryPath, nonce, deadlineMs });
    const answers = gpus.map(({ architecture, ...signed }) => ({
      arch: ARCHITECTURES[architecture] ?? 'UNKNOWN',
      ...signed,
    }));
    return encodeBundle(nonce, answers);
  } catch (error) {
    throw error instanceof EvidenceSourceError && error.code === 'DEVICE_ABSENT' ? noGpuEvidence(error.message) : error;
  }
}
