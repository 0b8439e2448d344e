import { join } from 'node:path';
import {
  MAX_RECORDING_LENGTH,
  parseRecording,
  type RecordedAnswer,
  recordingJson,
} from '../../attestation/recording.ts';
import { readFileBounded } from '../../lib/files/bounded-file.ts';
import { writeCacheFile } from './cache-files.ts';

/** Recording in a cache directory with NVIDIA's responses about GPUs. Whoever reads it must verify it. */
export const GPUS_FILE = 'gpus.json';

/** @throws CollateralError COLLATERAL_ANSWER_INVALID for a file that is no recording */
export async function loadGpuResponses(directory: string): Promise<readonly RecordedAnswer[]> {
  const file = await readFileBounded(join(directory, GPUS_FILE), MAX_RECORDING_LENGTH);
  return file === null ? [] : parseRecording(file.toString('utf8'));
}

/** Replaces the file atomically. */
export async function saveGpuResponses(directory: string, responses: readonly RecordedAnswer[]): Promise<void> {
  await writeCacheFile(join(directory, GPUS_FILE), recordingJson(responses));
}
