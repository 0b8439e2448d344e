import { KeptGpuAnswers } from '../../attestation/gpu/kept-answers.ts';
import type { GpuAnswers } from '../../attestation/gpu/options.ts';
import { publicServices } from '../../attestation/public-services.ts';
import { isRecordingText, parseRecording, recordingJson } from '../../attestation/recording.ts';
import { recordedSources } from '../../attestation/sources.ts';
import { asFetch } from '../../client/as-fetch.ts';
import type { HttpClient } from '../../http/client/client.ts';
import { Recent } from '../../lib/async/recent.ts';
import { readConfiguredText } from '../../lib/config/load-file.ts';
import { messageChain } from '../../lib/errors/base.ts';
import { CollateralError } from '../../lib/errors/collateral-error.ts';
import { DiskTurns } from '../../lib/files/disk-turns.ts';
import type { Log } from '../../lib/log/log.ts';
import { MAX_FILE_BYTES } from '../../verifier/collateral/collateral-file.ts';
import { loadGpuResponses } from '../../verifier/collateral/gpu-store.ts';
import type { VerifierConfig } from '../../verifier/config/verifier-config.ts';
import { NewestStatuses } from '../../verifier/collateral/newest-statuses.ts';
import type { VerificationClock } from '../../verifier/collateral/verification-clock.ts';

/** Milliseconds after which a recording is read again. */
const READ_AGAIN_MS = 60_000;

interface Surroundings {
  readonly http: HttpClient;
  readonly environment: Readonly<Record<string, string | undefined>>;
  /** Unix seconds. */
  readonly clock: () => number;
  readonly time: VerificationClock;
  /** Trust anchors beside NVIDIA's, DER. */
  readonly gpuRoots: readonly Uint8Array[];
  readonly log: Log;
}

/**
 * NVIDIA's reference measurements and revocation statuses. With `collateral_file` they come from there and never from the
 * network. Otherwise they come from NVIDIA, and from what `dstack collateral` stored while NVIDIA does not answer.
 */
export function gpuAnswers(
  { collateralFile, collateralCache: { directory } }: VerifierConfig['attestation'],
  { http, environment, clock, time, gpuRoots, log }: Surroundings,
): GpuAnswers & { start(): Promise<void> } {
  const newest = new NewestStatuses(time.advance);
  const recording = new Recent(() => read().catch(unreadable), { maxAgeMs: READ_AGAIN_MS });
  const onDisk: GpuAnswers = { lookUp: async (question) => (await recording.get()).lookUp(question) };
  const nvidiaServiceKey = environment['NV_ATTESTATION_SERVICE_KEY'] ?? '';
  const source =
    collateralFile !== null
      ? onDisk
      : new KeptGpuAnswers(publicServices(asFetch(http), { nvidiaServiceKey }).gpus, clock, onDisk, (error) =>
          log.warn({ error: messageChain(error) }, 'an answer about GPUs could not be renewed'),
        );
  let seen = '';
  // Whoever needs the recording is told if it cannot be read.
  return { ...newest.guarding(source), start: async () => void (await read().catch(() => null)) };

  async function read(): Promise<GpuAnswers> {
    const text =
      collateralFile === null
        ? recordingJson(directory === null ? [] : await DiskTurns.of(directory).run(() => loadGpuResponses(directory)))
        : readConfiguredText(collateralFile, MAX_FILE_BYTES).trimStart();
    const { gpus } = recordedSources(text);
    if (text !== seen && isRecordingText(text)) newest.add(parseRecording(text), gpuRoots);
    seen = text;
    return gpus;
  }

  function unreadable(error: unknown): never {
    log.warn({ error: messageChain(error) }, 'the recorded answers about GPUs cannot be read');
    throw new CollateralError('COLLATERAL_UNAVAILABLE', 'the recorded answers about GPUs cannot be read');
  }
}
