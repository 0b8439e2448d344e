import { hash } from 'node:crypto';
import type { KmsConfig } from '../config/kms-config.ts';
import { Recent } from '../../lib/async/recent.ts';
import { SeenImages } from '../admission/seen-images.ts';
import { PUBLIC_ANSWER_MS } from '../self/self-authorization.ts';
import { withLocalSnpMinimum } from '../authorization/snp-minimum.ts';
import { ANY_KEY_NAME, type AppAuthorizer, forwardingTo, type KeyNames } from '../authorization/app-authorizer.ts';
import type { ImageRules } from '../../attestation/appraisal/known-images.ts';
import { gauge, type Metric } from '../../lib/metrics/metric.ts';
import { ImageCache } from '../../verifier/images/image-cache.ts';
import { createChainPolicy } from './chain/chain-policy.ts';
import { chainMetrics, logReview } from './chain/start.ts';
import { namingDevices } from './device-refusals.ts';
import { FilePolicy, type PolicySource } from './file/file-policy.ts';
import { FAULT_WORDS } from './file/fault-words.ts';
import { NumberedFile } from './file/numbered-file.ts';
import { pinWarnings } from '../health/pin-endings.ts';
import { SeenRevision } from './seen-revision.ts';
import type { SignOfRoot } from './sign-of-root.ts';
import { IMAGES_FORMAT, KnownImagesFile, NO_KNOWN_IMAGES } from '../../verifier/images/known-images-file.ts';
import { POLICY_FORMAT } from './file/policy-format.ts';
import { type FileNews, type Format, type Parts, WatchedJsonFile } from '../../lib/config/watched-json-file.ts';
import { LOOK_MS } from '../../lib/config/write-in-place.ts';
import { Failover } from './webhook/failover.ts';
import { probeWebhook } from './webhook/probe-webhook.ts';
import { concernsIn } from './webhook/service-concerns.ts';
import type { WebhookGeneration } from './webhook/webhook-generation.ts';
import { createWebhookPolicy } from './webhook/webhook-policy.ts';
import type { Problem } from '../health/readiness.ts';
import type { Log } from '../../lib/log/log.ts';

/** The policy of a KMS: release decisions, key names and known images, with the files they are read from. */
export interface KmsPolicy {
  readonly authorizer: AppAuthorizer;
  /** For probes and calls that anybody may make, where each request costs money. Never for a release. */
  readonly forAnybody?: AppAuthorizer;
  readonly names: KeyNames;
  /** null when image verification is switched off. */
  readonly images: ImageRules | null;
  /** null when image verification is switched off. */
  readonly imageCache: ImageCache | null;
  /** `images` refuses these hashes as digests of kernels on GCP. */
  readonly seenImages: SeenImages;
  readonly seenRevision: SeenRevision;
  /** Reads changed files at once, and tells what has changed since the last call. Never throws. */
  reload(): readonly FileNews[];
  /** @throws PolicyError when the policy can decide about nobody */
  assertUsable(): Promise<void>;
  /** @throws PolicyError BACKEND_… when the policy does not tell */
  signOfRoot(): Promise<SignOfRoot>;
  /** The mistakes in the files as they were last read, and the concerns in the last answer of a policy service. */
  warnings(): readonly Problem[];
  metrics(): readonly Metric[];
  /** Stops the periodic checks, after which files are read only for a decision, and downloads of images. */
  close(): void;
}

/** Logged with the first decision, and when the policy service was replaced. */
const CALLS: Readonly<Record<WebhookGeneration, string>> = {
  authorize: 'the policy service decides by authorizeApp and authorizeKms, with launch tickets',
  bootAuth: 'the policy service decides by bootAuth, as those before upstream dstack 0.6.4 do',
};

type Watch = <T extends Parts>(path: string, format: Format<T>) => WatchedJsonFile<T>;

/** @param version for the User-Agent of webhook requests */
export function createKmsPolicy(config: KmsConfig, version: string, log: Log): KmsPolicy {
  const { attestation, authApi, image } = config;
  const files: Pick<WatchedJsonFile<Parts>, 'check' | 'missingSeconds' | 'news'>[] = [];
  const problems: (() => readonly Problem[])[] = [];
  const now = (): number => performance.now();
  const watch: Watch = (path, format) => {
    const file = new WatchedJsonFile({ path, log, now }, format);
    files.push(file);
    problems.push(() => problemsOf(file, format));
    return file;
  };
  const { cacheDir: directory, downloadUrl } = image;
  const timeoutMs = image.downloadTimeoutSeconds * 1000;
  const imageCache = image.verify ? new ImageCache({ directory, downloadUrl, timeoutMs, log, now }) : null;
  const seenImages = new SeenImages();
  const seenRevision = new SeenRevision(sourceOf(authApi), log);
  const deciding = whoDecides(config, version, watch, seenRevision, log);
  const completed = (authorizer: AppAuthorizer): AppAuthorizer =>
    namingDevices(withLocalSnpMinimum(authorizer, attestation.sevSnpTcbRequirements));
  const policy = {
    ...deciding,
    authorizer: completed(awaitingRecord(deciding.authorizer, seenRevision)),
    ...(deciding.forAnybody && { forAnybody: completed(deciding.forAnybody) }),
    images: imageCache === null ? null : imageRules(config, imageCache, seenImages, watch),
    seenImages,
    seenRevision,
    imageCache,
  };
  const reload = (): readonly FileNews[] => files.map((file) => file.news());
  reload();
  const timer = setInterval(() => files.forEach((file) => file.check()), LOOK_MS).unref();
  return {
    ...policy,
    reload,
    warnings: () => [
      ...problems.flatMap((ofFile) => ofFile()),
      ...(deciding.warnings?.() ?? []),
      ...seenRevision.warnings(),
    ],
    metrics: () => [unusableFor(files.map((file) => file.missingSeconds)), ...(deciding.metrics?.() ?? [])],
    close: () => {
      clearInterval(timer);
      deciding.close?.();
      imageCache?.close();
    },
  };
}

function problemsOf<T extends Parts>(file: WatchedJsonFile<T>, format: Format<T>): readonly Problem[] {
  const { fault, mistakes: detail } = file;
  if (detail === null) return [];
  if (fault === null) return [{ status: 'warning', reason: 'the policy has a mistake', detail, risksRevocation: true }];
  // Some platforms need no list of images.
  const status = format.name === POLICY_FORMAT.name ? 'failed' : 'warning';
  return [{ status, reason: `the ${format.name} ${FAULT_WORDS[fault]}`, detail, risksRevocation: true }];
}

/** Replicas keep their copies of one file in different places. A URL's password and query are left out. */
function sourceOf(authApi: KmsConfig['authApi']): string {
  if (authApi.type !== 'webhook') return authApi.type;
  const { origin, pathname } = new URL(authApi.url);
  return hash('sha256', origin + pathname.replace(/\/$/, '')).slice(0, 32);
}

function awaitingRecord(authorizer: AppAuthorizer, seen: SeenRevision): AppAuthorizer {
  return {
    ...forwardingTo(authorizer),
    authorizeApp: (...question) => authorizer.authorizeApp(...question).finally(() => seen.written()),
  };
}

function heldAgainst(seen: SeenRevision, numbered: NumberedFile): PolicySource {
  const { file } = numbered;
  return {
    read() {
      const parts = file.read();
      const follows = numbered.follows(seen.highest) ? seen.highest.number : null;
      if (parts.general !== null || parts.apps !== null) seen.accept({ ...numbered.revision, follows });
      const { missed } = numbered;
      if (missed !== null) seen.noteOfService(missed);
      return parts;
    },
    get problem() {
      return file.problem;
    },
    get sha256() {
      return file.sha256;
    },
    get revision() {
      return numbered.revision;
    },
  };
}

function whoDecides(
  { authApi: config, rpc: { peerShare } }: KmsConfig,
  version: string,
  watch: Watch,
  seen: SeenRevision,
  log: Log,
): Pick<KmsPolicy, 'authorizer' | 'names' | 'assertUsable' | 'signOfRoot'> &
  Partial<Pick<KmsPolicy, 'forAnybody' | 'warnings' | 'metrics' | 'close'>> {
  switch (config.type) {
    case 'webhook': {
      let lastAnswer: unknown;
      const onAnswer = (json: unknown): void => void (lastAnswer = json ?? lastAnswer);
      const failover = new Failover();
      const look = async (): Promise<void> => {
        await probeWebhook(config.url, onAnswer, config.ca, failover);
        if (seen.highest.number > 0) await service.info();
      };
      const probe = new Recent(look, { maxAgeMs: PUBLIC_ANSWER_MS });
      const service = createWebhookPolicy({
        ...config,
        version,
        peerShare,
        onAnswer,
        seen,
        failover,
        onGeneration: (generation) => log.info({ generation }, CALLS[generation]),
      });
      return {
        authorizer: service,
        names: service,
        assertUsable: () => probe.get(),
        signOfRoot: () => service.signOfRoot(),
        warnings: () => [...concernsIn(lastAnswer), ...pinWarnings(config.ca ?? [], Date.now())],
      };
    }
    case 'chain': {
      const chain = createChainPolicy(config, { peerShare });
      void logReview(chain, log);
      return {
        authorizer: chain,
        forAnybody: chain.forAnybody,
        names: ANY_KEY_NAME,
        assertUsable: () => chain.assertUsable(),
        signOfRoot: async () => {
          const [current, published] = await Promise.all([chain.currentRoot(), chain.publishedRoot()]);
          return current === undefined && published === null ? null : 'root';
        },
        warnings: () => chain.warnings(),
        metrics: () => chainMetrics(chain),
        close: () => void chain.close(),
      };
    }
    case 'dev':
      return {
        authorizer: createDevPolicy(config.gatewayAppId),
        names: ANY_KEY_NAME,
        assertUsable: async () => undefined,
        signOfRoot: async () => null,
      };
    case 'file': {
      const numbered = new NumberedFile((format) => watch(config.path, format), POLICY_FORMAT, log);
      const file = new FilePolicy(heldAgainst(seen, numbered));
      return {
        authorizer: file,
        names: file,
        assertUsable: async () => void (await file.info()),
        signOfRoot: async () => file.signOfRoot(),
      };
    }
  }
}

function imageRules({ image }: KmsConfig, files: ImageCache, seen: SeenImages, watch: Watch): ImageRules {
  const { knownMeasurements, gcpFirmware, insecureAnyAcpiTables } = image;
  const known =
    knownMeasurements === null ? NO_KNOWN_IMAGES : new KnownImagesFile(watch(knownMeasurements, IMAGES_FORMAT));
  return {
    known,
    gcpFirmware,
    files,
    insecureAnyAcpiTables: new Set(insecureAnyAcpiTables),
    isNoKernelDigest: async (digest) => seen.has(digest) || files.hasChecksumFile(digest),
  };
}

export function unusableFor(seconds: readonly number[]): Metric {
  return gauge(
    'dstack_kms_policy_unusable_seconds',
    'Seconds for which a file that releases depend on could not be used.',
    Math.max(0, ...seconds),
  );
}

/** Allows everything genuine and contacts no service (notes/kms.md section 20). Evidence is verified all the same. */
export function createDevPolicy(gatewayAppId: string): AppAuthorizer {
  const authorize = async (): Promise<{ gatewayAppId: string }> => ({ gatewayAppId });
  return {
    development: true,
    authorizeApp: authorize,
    authorizeKms: authorize,
    epochSource: { kind: 'monotonic', unconfirmedRoot: async () => undefined, omitsVersion: async () => true },
    appEpoch: async () => 0,
    appRootEpoch: async () => undefined,
    currentRoot: async () => undefined,
    hasEpochs: async () => false,
    sevSnpTcbRequirements: async () => null,
    usesLegacyDeviceIds: async () => false,
    advise: () => ({ reasons: [], changes: [], allowsImage: true }),
    info: async () => ({
      gatewayAppId,
      kmsContractAddress: null,
      chainId: null,
      appImplementation: null,
      ethRpcUrl: null,
      rootEpoch: null,
    }),
  };
}
