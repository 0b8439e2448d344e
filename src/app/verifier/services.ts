import { VerifierCache } from '../../attestation/evidence/verifier-cache.ts';
import type { TrustRoots } from '../../attestation/trust-roots.ts';
import { logEnvironmentProxy } from '../../http/client/route.ts';
import { HttpClient } from '../../http/client/client.ts';
import { type WorkQueue, workQueue } from '../../lib/async/work-queue.ts';
import { WatchedJsonFile } from '../../lib/config/watched-json-file.ts';
import { LOOK_MS } from '../../lib/config/write-in-place.ts';
import { ConfigError } from '../../lib/errors/config-error.ts';
import { whyCacheUnwritable } from '../../lib/files/why-unwritable.ts';
import { type Log, SILENT } from '../../lib/log/log.ts';
import type { Metric } from '../../lib/metrics/metric.ts';
import { trustRoots } from '../../verifier/config/trust.ts';
import type { VerifierConfig } from '../../verifier/config/verifier-config.ts';
import {
  type ImageParts,
  IMAGES_FORMAT,
  KnownImagesFile,
  NO_KNOWN_IMAGES,
} from '../../verifier/images/known-images-file.ts';
import { NamedImages } from '../../verifier/images/named-images.ts';
import type { Judge } from '../../verifier/judge.ts';
import { VerdictMetrics } from '../../verifier/verdict-metrics.ts';
import { createCollateralSources } from '../collateral-sources.ts';
import { gpuAnswers } from './gpu-answers.ts';

/** Ordinary evidence takes a few milliseconds. After longer work, others get as much of the main thread as it took. */
export const verifierTurns = (): WorkQueue => workQueue({ rest: 1, ordinaryMs: 5 });

/** Replacements for real parts, for tests and `--dev`. */
export interface VerifierOverrides {
  readonly log?: Log;
  /** `process.env` of the process. */
  readonly environment?: Readonly<Record<string, string | undefined>>;
  /** Metrics of the process itself. */
  readonly processMetrics?: () => readonly Metric[];
  /** Unix seconds. */
  readonly clock?: () => number;
  readonly roots?: TrustRoots;
  /** Trust anchors of simulated GPUs, DER. */
  readonly gpuRoots?: readonly Uint8Array[];
}

/** The parts of the Verifier service behind its listener. */
export interface VerifierServices {
  readonly judge: Judge;
  readonly verdicts: VerdictMetrics;
  /** Loads stored collateral. */
  start(): Promise<void>;
  close(): Promise<void>;
  metrics(): readonly Metric[];
}

/** Reads the files that the configuration names, and contacts nobody. @throws ConfigError, CollateralError */
export function createVerifierServices(config: VerifierConfig, overrides: VerifierOverrides): VerifierServices {
  const { log = SILENT, clock = (): number => Date.now() / 1000, environment = {}, gpuRoots = [] } = overrides;
  const { attestation, peerShare } = config;
  logEnvironmentProxy(environment, log);
  const roots = overrides.roots ?? trustRoots(attestation.rootCa, log, true);
  const imagesFile = config.knownMeasurements === null ? null : watchImages(config.knownMeasurements, log);
  const known = imagesFile === null ? NO_KNOWN_IMAGES : new KnownImagesFile(imagesFile);
  let timer: NodeJS.Timeout | undefined;
  const kept = createCollateralSources(attestation, { roots, clock, log, peerShare });
  const { time } = kept;
  const sources = { collateral: kept.collateral, certificates: kept.certificates, amdKdsUrl: attestation.amdKdsUrl };
  const http = new HttpClient();
  const gpus = gpuAnswers(attestation, { http, environment, clock, time, gpuRoots, log });
  const images = new NamedImages({
    directory: config.imageCacheDir,
    downloadUrl: config.imageDownloadUrl,
    timeoutMs: config.imageDownloadTimeoutSecs * 1000,
    log,
    clock,
    peerShare,
  });
  const verdicts = new VerdictMetrics(log);
  return {
    judge: {
      roots,
      gpuRoots,
      sources: { ...sources, gpus },
      cache: new VerifierCache(),
      sevSnpTcbRequirements: attestation.sevSnpTcbRequirements ?? undefined,
      references: { known, gcpFirmware: config.gcpFirmware },
      images,
      inTurn: verifierTurns(),
      time,
    },
    verdicts,
    async start() {
      if (imagesFile !== null) timer = setInterval(() => imagesFile.check(), LOOK_MS).unref();
      await Promise.all([kept.start(), gpus.start(), warnOfUnwritableCaches(config, log)]);
    },
    async close() {
      clearInterval(timer);
      images.close();
      await Promise.all([kept.close(), http.close()]);
    },
    metrics: () => [verdicts.counter, ...kept.metrics()],
  };
}

/** Upstream's image runs as root, so a volume that it has used is not writable by ours. */
export async function warnOfUnwritableCaches(config: VerifierConfig, log: Log): Promise<void> {
  const folders = {
    image_cache_dir: config.imageDownloadUrl === null ? null : config.imageCacheDir,
    'attestation.collateral_cache_dir': config.attestation.collateralCache.directory,
  };
  for (const [setting, folder] of Object.entries(folders)) {
    const reason = folder === null ? null : await whyCacheUnwritable(folder);
    if (reason !== null) log.warn({ setting, reason }, `nothing can be stored in ${setting}: ${reason}`);
  }
}

/** The file is read again whenever it changes. @throws ConfigError when it cannot be used now */
function watchImages(path: string, log: Log): WatchedJsonFile<ImageParts> {
  const file = new WatchedJsonFile({ path, log, now: () => performance.now() }, IMAGES_FORMAT);
  const { problem } = file.news();
  if (problem !== null) throw new ConfigError('CONFIG_INVALID', `image.known_measurements: ${problem}`);
  return file;
}
