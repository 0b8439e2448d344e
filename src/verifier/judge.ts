import { ANY_TCB } from '../attestation/appraisal/policy.ts';
import type { ImageRules } from '../attestation/appraisal/known-images.ts';
import type { CertificateFetcher } from '../attestation/certificate-fetcher.ts';
import type { CollateralGetter } from '../attestation/collateral.ts';
import type { Sources } from '../attestation/sources.ts';
import { type Inspection, inspectEvidence, type InspectOptions } from '../attestation/verdict/inspect.ts';
import { type DetailedVerdict, judgeAnswer } from '../attestation/verdict/judge-answer.ts';
import type { InputNames } from '../attestation/verdict/input-names.ts';
import type { AnswerOptions, Engine } from '../attestation/verdict/request.ts';
import type { WorkQueue } from '../lib/async/work-queue.ts';
import type { VerificationClock } from './collateral/verification-clock.ts';
import { hasFiles } from './images/has-files.ts';
import type { NamedImages } from './images/named-images.ts';

/** The options of a verdict that its caller chooses. All others are the operator's. */
export type Demands = Pick<AnswerOptions, 'expected' | 'accept' | 'serverCertificate' | 'gpuTolerate'>;

/** Everything that the Verifier service judges with. */
export interface Judge extends Engine {
  /** Trust anchors of GPUs beside NVIDIA's, DER. */
  readonly gpuRoots: readonly Uint8Array[];
  readonly sources: Sources;
  readonly sevSnpTcbRequirements: AnswerOptions['sevSnpTcbRequirements'];
  readonly references: Pick<ImageRules, 'known' | 'gcpFirmware'>;
  readonly images: NamedImages;
  /** Evidence is read and verified on the main thread, so senders take turns. */
  readonly inTurn: WorkQueue;
  readonly time: VerificationClock;
}

const FIELDS: InputNames = {
  code: 'expect_file or compose_hash',
  image: 'os_image_hash',
  challenge: 'challenge',
  platform: (name) => `platforms: {"any_of":["${name}"]}`,
  project: 'gcp_projects',
  'KMS root': 'kms_roots',
  minimum: "it to the Verifier's operator for attestation.sev_snp_tcb_requirements_file",
  'revocation list': "it to the Verifier's operator for attestation.collateral_file",
  accept: (names) => `accept: ${JSON.stringify(names)}`,
};

const NONE: ReadonlySet<string> = new Set();

/**
 * The verdict of `dstack verify`, at the present time.
 * @param sender the client whose shares pay for lookups and downloads
 * @throws VerifyInputError
 */
export function judgeFor(
  sender: string,
  evidence: Uint8Array,
  demands: Demands,
  judge: Judge,
): Promise<DetailedVerdict> {
  return inTurn(sender, judge, (options) => judgeAnswer(evidence, { ...demands, ...options, inputNames: FIELDS }));
}

/** Verifies evidence without any demand, and with any firmware that is not revoked. @throws as `judgeFor` */
export function inspectFor(sender: string, evidence: Uint8Array, judge: Judge): Promise<Inspection> {
  return inTurn(sender, judge, (options) => inspectEvidence(evidence, { ...options, tcb: ANY_TCB }));
}

/** Runs `work` with the operator's options. */
function inTurn<T>(sender: string, judge: Judge, work: (options: InspectOptions) => Promise<T>): Promise<T> {
  const { roots, gpuRoots, cache, sources, sevSnpTcbRequirements, time } = judge;
  const options = {
    sevSnpTcbRequirements,
    images: {
      ...imageRulesFor(sender, judge),
      isForDevelopment: (hash: string) => isForDevelopment(hash, sender, judge),
      isNoKernelDigest: (hash: string) => hasFiles(isForDevelopment(hash, sender, judge)),
    },
    sources: {
      ...sources,
      collateral: collateralFor(sender, sources.collateral),
      certificates: certificatesFor(sender, sources.certificates),
    },
    roots: gpuRoots,
    engine: { roots, cache },
  };
  const workNow = (): Promise<T> => work({ ...options, at: new Date(time.now() * 1000) });
  return time.judging(() => new Promise<T>((resolve) => judge.inTurn(sender, () => resolve(workNow()))));
}

export function imageRulesFor(sender: string, { references, images }: Judge): ImageRules {
  return {
    ...references,
    files: { tdxImage: (hash, memorySize) => images.get(hash, memorySize, sender) },
    insecureAnyAcpiTables: NONE,
    isNoKernelDigest: async (hash) => (await images.metadataAtHand(hash)) !== null,
  };
}

/**
 * A verdict downloads every image that the operator has not listed. Otherwise a host could hide a development image
 * by describing it in the evidence.
 */
async function isForDevelopment(hash: string, sender: string, { references, images }: Judge): Promise<boolean | null> {
  const atHand = await images.metadataAtHand(hash);
  const downloads = atHand === null && references.known.launchMeasurements(hash).length === 0;
  const metadata = downloads ? await images.fetchMetadata(hash, sender) : atHand;
  return metadata?.isForDevelopment ?? null;
}

function collateralFor(sender: string, collateral: CollateralGetter): CollateralGetter {
  return {
    getCollateral: (request, genuine) => collateral.getCollateral(request, genuine),
    getPckChain: async (request) => (await collateral.getPckChain?.(request, sender)) ?? null,
  };
}

function certificatesFor(sender: string, certificates: CertificateFetcher): CertificateFetcher {
  return {
    allows: (url) => certificates.allows(url),
    fetch: (url, kind) => certificates.fetch(url, kind, sender),
    judge: (url, kind, verified) => certificates.judge?.(url, kind, verified),
  };
}
