import { execFile, type ExecFileException } from 'node:child_process';
import { MAX_BUNDLE_LENGTH, parseGpuBundle } from '../../attestation/gpu/evidence.ts';
import { readOpaqueData } from '../../attestation/gpu/opaque-data.ts';
import { FIELD, isOn } from '../../attestation/gpu/report-fields.ts';
import { parseReport } from '../../attestation/gpu/report.ts';
import { hex } from '../../lib/encoding/hex.ts';
import { isJsonObject } from '../../lib/encoding/json-fields.ts';
import { parseIfJson } from '../../lib/encoding/json-limits.ts';
import { printable } from '../../lib/encoding/printable.ts';
import { EvidenceSourceError } from '../../lib/errors/evidence-source-error.ts';
import { VerificationError } from '../../lib/errors/verification-error.ts';
import { deviceFailed } from '../device-failure.ts';

/** Characters of the tool's own words in an error. */
const MAX_COMPLAINT = 300;

/**
 * Has NVIDIA's tool collect a bundle of the GPUs, and in protected-PCIe mode a second one of their switches.
 * @param timeoutMs for each run; the tool is killed after it
 * @throws EvidenceSourceError DEVICE_FAILED, DEVICE_TIMEOUT
 */
export async function askNvattest(path: string, nonce: Uint8Array, timeoutMs: number): Promise<readonly Uint8Array[]> {
  const collect = (device: 'gpu' | 'nvswitch'): Promise<Uint8Array> =>
    new Promise((resolve, reject) => {
      const args = ['collect-evidence', '--device', device, '--nonce', hex(nonce), '--format', 'json'];
      const limits = { timeout: timeoutMs, killSignal: 'SIGKILL', maxBuffer: MAX_BUNDLE_LENGTH } as const;
      execFile(path, args, limits, (error, stdout, stderr) => {
        const answer = parseIfJson(stdout);
        const { evidences, result_code: code, result_message: message } = isJsonObject(answer) ? answer : {};
        if (error === null && code === 0 && Array.isArray(evidences) && evidences.length > 0)
          resolve(Buffer.from(JSON.stringify(evidences)));
        else reject(failure(error, code !== 0 && typeof message === 'string' ? message : stderr));
      });
    });
  const gpus = await collect('gpu');
  return isProtectedPcie(gpus) ? [gpus, await collect('nvswitch')] : [gpus];
}

function failure(error: ExecFileException | null, complaint: string): EvidenceSourceError {
  if (error?.killed === true) return new EvidenceSourceError('DEVICE_TIMEOUT', 'nvattest did not end in time');
  const what = error === null ? 'nvattest printed no evidence' : `nvattest failed (${error.code ?? error.signal})`;
  const why = printable(complaint.trim().slice(-MAX_COMPLAINT));
  return deviceFailed(why === '' ? what : `${what}: ${why}`);
}

/** Reports of a model that this release cannot read are handed out all the same. */
function isProtectedPcie(bundle: Uint8Array): boolean {
  try {
    return parseGpuBundle(bundle).some(({ report }) => {
      const { opaque } = parseReport(report, { allowTrailingZeros: true });
      return isOn(readOpaqueData(opaque), FIELD.protectedPcie);
    });
  } catch (error) {
    if (error instanceof VerificationError) return false;
    throw error;
  }
}
