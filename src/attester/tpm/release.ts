import { EvidenceSourceError } from '../../lib/errors/evidence-source-error.ts';
import type { TpmClient } from './client.ts';
import type { TpmCommand } from './marshal.ts';

/** A command that timed out still occupies the TPM. The next one waits for it, for this many deadlines. */
const RELEASE_ATTEMPTS = 6;

/** Runs `work`, then the command that frees what it used. If both fail, the error of `work` is reported. */
export async function thenRelease<T>(tpm: TpmClient, command: TpmCommand, work: () => Promise<T>): Promise<T> {
  let result: T;
  try {
    result = await work();
  } catch (error) {
    await release(tpm, command).catch(() => {});
    throw error;
  }
  await release(tpm, command);
  return result;
}

export async function release(tpm: TpmClient, command: TpmCommand): Promise<void> {
  for (let attempt = 1; ; attempt++) {
    try {
      return await tpm.run(command, () => {});
    } catch (error) {
      const isTimeout = error instanceof EvidenceSourceError && error.code === 'DEVICE_TIMEOUT';
      if (!isTimeout || attempt === RELEASE_ATTEMPTS) throw error;
    }
  }
}
