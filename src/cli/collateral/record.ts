import type { CertificateFetcher } from '../../attestation/certificate-fetcher.ts';
import { answersOfCollateral, recordingCollateral } from '../../attestation/dcap/answers-of-collateral.ts';
import { collateralJson } from '../../attestation/dcap/collateral-format.ts';
import { pccsBase } from '../../attestation/dcap/pccs-answers.ts';
import { recordedAnswers } from '../../attestation/dcap/recorded-answers.ts';
import { recordedSets } from '../../attestation/dcap/recorded-sets.ts';
import { VerifierCache } from '../../attestation/evidence/verifier-cache.ts';
import { isRecordingText, parseRecording, recordingJson, type RecordedAnswer } from '../../attestation/recording.ts';
import { KeyService } from '../../attestation/sev-snp/key-service.ts';
import type { Sources } from '../../attestation/sources.ts';
import { pathConstraintsOf } from '../../lib/x509/path-constraints.ts';
import { DEFAULT_PCCS_URL } from '../../attestation/dcap/ask-pccs.ts';
import type { CommandIo } from '../command-io.ts';
import { acceptUnderAny, createOnlineSources, type OnlinePlaces } from '../online-sources.ts';
import { examine } from '../../attestation/verdict/examine.ts';
import { VerifyInputError } from '../../lib/errors/verify-input-error.ts';
import { readEvidence } from '../../attestation/forms/read-evidence.ts';
import { candidateRoots, type ExplicitRoot, tdxRoots } from '../../attestation/roots/given-roots.ts';
import type { Revocations } from '../../verifier/collateral/revocations.ts';
import { contentsOfText } from './contents.ts';
import { refuseOlderLists, refuseOlderSet } from './keep-newer.ts';
import { judgePublished, publishedAnchors, publishedIn } from './published.ts';
import type { WantedChip } from './request.ts';

export interface RecordContext {
  readonly explicit: readonly ExplicitRoot[];
  readonly places: OnlinePlaces;
  /** Those that the services have sent. */
  readonly revocations: Revocations;
  /** Collects the URLs of AMD's revocation lists that were not to be had. */
  readonly missingLists: Set<string>;
}

export type Answer = Omit<RecordedAnswer, 'target'>;

/**
 * Verifies evidence and records every HTTP answer used: collateral of any kind of platform, certificates and revocation
 * lists of vTPM keys, AMD's certificates. The evidence need not be acceptable.
 * @throws VerificationError, CollateralError when it does not verify, VerifyInputError when it is not evidence or needs
 *   nothing
 */
export async function recordAnswers(
  evidence: Uint8Array,
  context: RecordContext,
  io: CommandIo,
): Promise<readonly Answer[]> {
  const { answers, ...sources } = recordingSources(context, io);
  const examination = examine(readEvidence(evidence));
  let reason: unknown = null;
  for (const roots of candidateRoots(examination.anchors, context.explicit)) {
    try {
      await examination.verify({ ...sources, roots, now: io.now(), cache: new VerifierCache() });
      if (answers.size === 0)
        throw new VerifyInputError('USAGE', 'evidence of this kind needs nothing from the network');
      return [...answers.values()];
    } catch (error) {
      reason ??= error;
    }
  }
  throw reason;
}

/**
 * Records the certificates of a chip at a state of its firmware, verified up to one of the roots given.
 * @throws CollateralError
 */
export async function recordChip(
  { product, chipId, reportedTcb }: WantedChip,
  context: RecordContext,
  io: CommandIo,
): Promise<readonly Answer[]> {
  const { answers, certificates } = recordingSources(context, io);
  const service = new KeyService(context.places.amdKdsUrl, certificates);
  await service.chipCertificate(product, { chipId, reportedTcb });
  const intermediate = await service.intermediate(product, 'vcek');
  if (pathConstraintsOf(intermediate).crlDistributionPoints !== null) await service.revocationList(product, 'vcek');
  const recorded = [...answers.values()];
  const published = publishedIn(parseRecording(recordingJson(recorded)), []);
  for (const { refusal } of judgePublished(published, publishedAnchors(context.explicit), io.now()))
    if (refusal !== null) throw refusal;
  return recorded;
}

/** Sources that use the network and record every answer. */
function recordingSources(
  { explicit, places, revocations, missingLists }: RecordContext,
  io: CommandIo,
): Sources & { readonly amdKdsUrl: string; readonly answers: ReadonlyMap<string, Answer> } {
  const answers = new Map<string, Answer>();
  const online = createOnlineSources(places, { tdxRoots: tdxRoots(explicit), clock: io.now, revocations });
  const base = pccsBase(places.pccsUrls[0] ?? DEFAULT_PCCS_URL);
  const collateral = recordingCollateral(online.collateral, base, (answer) => answers.set(answer.url, answer));
  const certificates: CertificateFetcher = {
    allows: (url) => online.certificates.allows(url),
    async fetch(url, kind) {
      const body = await online.certificates.fetch(url, kind).catch((error: unknown) => {
        // Verification goes on without this one.
        if (kind === 'amd-crl') missingLists.add(url);
        throw error;
      });
      missingLists.delete(url);
      answers.set(url, { url, status: 200, headers: {}, body });
      return body;
    },
    judge: (url, kind, verified) => online.certificates.judge?.(url, kind, verified),
  };
  return { answers, collateral, certificates, amdKdsUrl: places.amdKdsUrl };
}

/**
 * Adds answers to a recording, replacing those for the same resource, so that one file can serve several kinds of platform.
 * @param before text of the recording so far, or null
 * @throws CollateralError COLLATERAL_ANSWER_INVALID when that is no recording
 */
export function addToRecording(before: string | null, answers: readonly Answer[]): string {
  const replaced = new Set(answers.map(({ url }) => resourceOf(url)));
  const kept = before === null ? [] : parseRecording(before).filter(({ url }) => !replaced.has(resourceOf(url)));
  return recordingJson([...kept, ...answers]);
}

/** The text of a recording or of one set, with the lists that it lacks. Any other text stays as it is. */
export async function withRevocations(text: string, revocations: Revocations, base: string): Promise<string> {
  const { sets } = await contentsOfText(text).catch(() => ({ sets: [] }));
  return sets.reduce((before, [wanted, set]) => {
    const current = revocations.applyTo(set);
    if (current === set) return before;
    return isRecordingText(text)
      ? addToRecording(before, answersOfCollateral(current, wanted, base))
      : `${collateralJson(current)}\n`;
  }, text);
}

/**
 * Refuses answers that would replace newer ones in a recording. Platforms share some answers, so each is compared by
 * itself. Answers about GPUs are compared when they are fetched.
 * @throws CollateralError COLLATERAL_REJECTED; COLLATERAL_ANSWER_INVALID when `before` is no recording
 */
export async function refuseOlderAnswers(
  answers: readonly Answer[],
  path: string,
  before: string,
  explicit: readonly ExplicitRoot[],
  io: CommandIo,
): Promise<void> {
  const resources = new Set(answers.map(({ url }) => resourceOf(url)));
  const replaced = parseRecording(before).filter(({ url, status }) => status === 200 && resources.has(resourceOf(url)));
  const { sets, published } = await contentsOfText(recordingJson(answers));
  const place = { path, roots: tdxRoots(explicit), now: io.now() };
  const accept = acceptUnderAny(place.roots, io.now);
  for (const [wanted, collateral] of sets) {
    const set = accept(collateral, wanted).collateral;
    for (const answer of replaced) {
      const withIt = recordedAnswers(recordingJson([answer, ...answers]));
      await refuseOlderSet(wanted, set, () => withIt.getCollateral(wanted), place);
    }
  }
  // Answers whose dates are far apart are never valid together, so each stored set is also compared with what it becomes.
  const after = recordedAnswers(addToRecording(before, answers));
  for (const [wanted, stored] of await recordedSets(before, recordedAnswers(before)).catch(() => []))
    await refuseOlderSet(wanted, await after.getCollateral(wanted), async () => stored, place);
  const present = published.flatMap(({ url, kind }) =>
    replaced.filter((answer) => resourceOf(answer.url) === resourceOf(url)).map(({ body }) => ({ url, kind, body })),
  );
  const verdicts = judgePublished([...published, ...present], publishedAnchors(explicit), 'own date');
  refuseOlderLists(verdicts.slice(0, published.length), verdicts, path);
}

/** Readers take the first answer with a vendor's path, whichever server gave it. So an older one must not stay. */
function resourceOf(url: string): string {
  return /\/(?:(?:sgx|tdx)\/certification|v[cl]ek)\/v\d.*/.exec(url)?.[0] ?? url;
}
