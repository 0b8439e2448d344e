import { ANY_TCB } from '../attestation/appraisal/policy.js';
import type { ImageRules } from '../attestation/appraisal/known-images.js';
import type { CertificateFetcher } from '../attestation/certificate-fetcher.js';
import type { CollateralGetter } from '../attestation/collateral.js';
import type { AttestationVerifier } from '../attestation/evidence/attestation-verifier.js';
import { isSent } from '../attestation/ra-tls/sent-evidence.js';
import type { Sources } from '../attestation/sources.js';
import { type DetailedVerdict, judgeAnswer } from '../attestation/verdict/judge-answer.js';
import type { AnswerOptions, Engine } from '../attestation/verdict/request.js';
import type { Schedule } from '../lib/async/sender-turns.js';
import type { VerificationClock } from './collateral/verification-clock.js';
import { hasFiles } from './images/has-files.js';
import type { NamedImages } from './images/named-images.js';

/** The options of a verdict that its caller chooses. All others are the operator's. */
export type Demands = Pick<AnswerOptions, 'expected' | 'strict' | 'accept' | 'serverCertificate' | 'gpuTolerate'>;

/** Everything that the Verifier service judges with. */
export interface Judge extends Engine {
  /** Trust anchors of GPUs beside NVIDIA's, DER. */
  readonly gpuRoots: readonly Uint8Array[];
  readonly sources: Sources;
  readonly sevSnpTcbRequirements: AnswerOptions['sevSnpTcbRequirements'];
  readonly references: Pick<ImageRules, 'known' | 'gcpFirmware'>;
  readonly images: NamedImages;
  /** Evidence is read on the main thread, and bare evidence is verified there too. So senders take turns. */
  readonly inTurn: Schedule;
  readonly time: VerificationClock;
}

const NONE: ReadonlySet<string> = new Set();

/**
 * The verdict of `dstack verify`, at the present time.
 * @param sender the client whose shares pay for threads, lookups and downloads
 * @throws VerifyInputError; ServiceError as the thread pool
 */
export function judgeFor(
  sender: string,
  evidence: Uint8Array,
  demands: Demands,
  judge: Judge,
): Promise<DetailedVerdict> {
  const { roots, gpuRoots, cache, verifier, sources, sevSnpTcbRequirements, time } = judge;
  const options = {
    ...demands,
    tcb: ANY_TCB,
    sevSnpTcbRequirements,
    images: {
      ...imageRulesFor(sender, judge),
      isForDevelopment: (hash: string) => isForDevelopment(hash, sender, demands, judge),
      isNoKernelDigest: (hash: string) => hasFiles(isForDevelopment(hash, sender, demands, judge)),
    },
    sources: {
      ...sources,
      collateral: collateralFor(sender, sources.collateral),
      certificates: certificatesFor(sender, sources.certificates),
    },
    roots: gpuRoots,
    engine: { roots, cache, verifier: verifierFor(sender, verifier) },
  };
  const judgeNow = (): Promise<DetailedVerdict> =>
    judgeAnswer(evidence, { ...options, at: new Date(time.now() * 1000) });
  return time.judging(() => new Promise((resolve) => judge.inTurn(sender, () => resolve(judgeNow()))));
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
 * A strict verdict downloads every image that the operator has not listed. Otherwise a host could hide a development image
 * by describing it in the evidence.
 */
async function isForDevelopment(
  hash: string,
  sender: string,
  demands: Demands,
  { references, images }: Judge,
): Promise<boolean | null> {
  const isStrict = demands.strict === true || demands.expected?.strict === true;
  const atHand = await images.metadataAtHand(hash);
  const downloads = atHand === null && isStrict && references.known.launchMeasurements(hash).length === 0;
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

/** Evidence without a sender would count as this process's own, and have its reserved shares. */
function verifierFor(sender: string, verifier: AttestationVerifier): AttestationVerifier {
  return {
    async verify(attestation, encoded) {
      if (isSent(attestation)) return verifier.verify({ ...attestation, sender });
      const { reportData } = attestation.stack;
      return verifier.verify({ evidence: { kind: 'decoded', attestation }, reportData, sender }, encoded);
    },
  };
}
