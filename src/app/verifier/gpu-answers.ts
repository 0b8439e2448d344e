import { KeptGpuAnswers } from '../../attestation/gpu/kept-answers.js';
import type { GpuAnswers } from '../../attestation/gpu/options.js';
import { recordedGpuAnswers } from '../../attestation/gpu/recorded-answers.js';
import { publicServices } from '../../attestation/public-services.js';
import { recordingJson } from '../../attestation/recording.js';
import { recordedSources } from '../../attestation/sources.js';
import { asFetch } from '../../client/as-fetch.js';
import type { HttpClient } from '../../http/client/client.js';
import { Recent } from '../../lib/async/recent.js';
import { readConfiguredText } from '../../lib/config/load-file.js';
import { messageChain } from '../../lib/errors/base.js';
import { CollateralError } from '../../lib/errors/collateral-error.js';
import type { Log } from '../../lib/log/log.js';
import { MAX_FILE_BYTES } from '../../verifier/collateral/collateral-file.js';
import { loadGpuResponses } from '../../verifier/collateral/gpu-store.js';
import type { VerifierConfig } from '../../verifier/config/verifier-config.js';

/** Milliseconds after which a recording is read again. */
const READ_AGAIN_MS = 60_000;

interface Surroundings {
  readonly http: HttpClient;
  readonly environment: Readonly<Record<string, string | undefined>>;
  /** Unix seconds. */
  readonly clock: () => number;
  readonly log: Log;
}

/**
 * NVIDIA's reference measurements and revocation statuses. With `collateral_file` they come from there and never from the
 * network. Otherwise they come from NVIDIA, and from what `dstack collateral` stored while NVIDIA does not answer.
 */
export function gpuAnswers(
  { collateralFile, collateralCache: { directory } }: VerifierConfig['attestation'],
  { http, environment, clock, log }: Surroundings,
): GpuAnswers {
  if (collateralFile !== null)
    return onDisk(async () => recordedSources(readConfiguredText(collateralFile, MAX_FILE_BYTES)).gpus);
  const nvidiaServiceKey = environment['NV_ATTESTATION_SERVICE_KEY'] ?? '';
  return new KeptGpuAnswers(
    publicServices(asFetch(http), { nvidiaServiceKey }).gpus,
    clock,
    directory === null
      ? null
      : onDisk(async () => recordedGpuAnswers(recordingJson(await loadGpuResponses(directory)))),
    (error) => log.warn({ error: messageChain(error) }, 'an answer about GPUs could not be renewed'),
  );

  function onDisk(read: () => Promise<GpuAnswers>): GpuAnswers {
    const unreadable = (error: unknown): never => {
      log.warn({ error: messageChain(error) }, 'the recorded answers about GPUs cannot be read');
      throw new CollateralError('COLLATERAL_UNAVAILABLE', 'the recorded answers about GPUs cannot be read');
    };
    const recording = new Recent(() => read().catch(unreadable), { maxAgeMs: READ_AGAIN_MS });
    return { lookUp: async (question) => (await recording.get()).lookUp(question) };
  }
}
