import { execFile } from 'node:child_process';
import type { GpuFigures } from '../../attestation/evidence/gpu-source.ts';
import { parseIfJson } from '../../lib/encoding/json-limits.ts';
import { printable } from '../../lib/encoding/printable.ts';
import { EvidenceSourceError } from '../../lib/errors/evidence-source-error.ts';
import { defaultAddonPath } from '../../native/addon-path.ts';
import { deviceFailed } from '../device-failure.ts';

/** Takes the paths of the addon and of the library. The answer has a line of its own: the library may print too. */
const READER = `require(process.argv[1]).nvmlFigures({ libraryPath: process.argv[2] }).then(
  (figures) => console.log('\\n' + JSON.stringify({ figures })),
  (error) => console.log('\\n' + JSON.stringify({ error: error.message })),
)`;
const MAX_OUTPUT_BYTES = 256 * 1024;

/**
 * Reads the load of the GPUs in a process of its own. Strangers can cause a reading, a call of the library cannot be
 * interrupted, and neither its crash nor its threads must reach the process that has the keys.
 * @param timeoutMs the process is killed after it. One that the kernel holds in the driver ends only when that returns.
 * @throws EvidenceSourceError DEVICE_FAILED, DEVICE_TIMEOUT
 */
export function readNvmlFigures(libraryPath: string, timeoutMs: number): Promise<GpuFigures> {
  return new Promise((resolve, reject) => {
    const options = { env: {}, timeout: timeoutMs, killSignal: 'SIGKILL', maxBuffer: MAX_OUTPUT_BYTES } as const;
    execFile(process.execPath, ['-e', READER, defaultAddonPath(), libraryPath], options, (ended, stdout) => {
      const { figures, error } = answerIn(stdout);
      if (figures !== undefined) resolve(figures);
      else if (ended?.killed === true) reject(new EvidenceSourceError('DEVICE_TIMEOUT', 'NVML did not answer in time'));
      else {
        const why = error ?? `the process that asks NVML failed (${ended?.signal ?? ended?.code ?? 'no answer'})`;
        reject(deviceFailed(printable(why)));
      }
    });
  });
}

function answerIn(output: string): { readonly figures?: GpuFigures; readonly error?: string } {
  return (parseIfJson(output.split('\n').findLast((line) => /^\{"(figures|error)":/.test(line)) ?? '{}') ??
    {}) as object;
}
