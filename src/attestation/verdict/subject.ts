// Recognises what an input is evidence of. Nothing is verified here.
import { orNull } from '../../lib/errors/base.ts';
import { VerifyInputError } from '../../lib/errors/verify-input-error.ts';
import type { Binding, Evidence } from '../forms/evidence.ts';
import { boundGpusOf, type UnboundGpus, unboundGpusOf } from '../forms/gpu-answer.ts';
import { evidenceIn } from '../forms/read-evidence.ts';
import { type Site, siteIn } from '../forms/site.ts';
import type { Unwrapped } from '../forms/unwrap.ts';
import { allowedPlatforms } from '../platform-rules.ts';
import { answersTo } from './challenge.ts';
import { demandedGpus } from './gpu-demands.ts';
import type { ExpectedGpus } from './options.ts';
import type { Request } from './request.ts';

export type Subject = Machine | MachineWithGpus | GpusAlone | SiteStatement;

export interface Machine {
  readonly kind: 'machine';
  readonly evidence: Evidence;
  /** The report data that answer the verifier's challenge; null without one, or if the verifier names report data. */
  readonly answers: readonly Uint8Array[] | null;
  readonly unboundGpus: UnboundGpus | null;
}

/** The machine must vouch for its GPUs in its report data. */
export interface MachineWithGpus {
  readonly kind: 'machine with GPUs';
  readonly evidence: Evidence;
  readonly gpus: ExpectedGpus;
  /** False if the challenge in `gpus` is only the one that the input repeats. */
  readonly hasOwnChallenge: boolean;
}

export interface GpusAlone {
  readonly kind: 'GPUs alone';
  readonly gpus: UnboundGpus;
}

/** The machine answers several challenges at once, and names its TLS keys. */
export interface SiteStatement {
  readonly kind: 'site';
  readonly evidence: Evidence;
  readonly site: Site;
  readonly challenge: Uint8Array;
  readonly unboundGpus: UnboundGpus | null;
}

interface Context {
  /** The evidence of GPUs that the caller has given beside the input. */
  readonly gpus: ExpectedGpus | undefined;
  readonly takesUnboundGpus: boolean;
  /** Replaces the binding that the input has itself. */
  readonly binding: Binding | undefined;
}

export const jsonOf = (content: Unwrapped): unknown => (content.form === 'json' ? content.value : null);

/** @throws VerifyInputError */
export function subjectOf(content: Unwrapped, request: Request, context: Context): Subject {
  const { gpus: given, takesUnboundGpus, binding } = context;
  const { challenge, reportData, gpus: count } = request.expected;
  const json = jsonOf(content);
  const unboundGpus = given === undefined ? unboundIn(json, takesUnboundGpus) : null;
  if (unboundGpus?.isAlone === true) {
    assertOnlyGpusExpected(request);
    return { kind: 'GPUs alone', gpus: unboundGpus };
  }

  const evidence = { ...evidenceIn(content), ...(binding && { binding }) };
  const hasOnlyUnboundGpus = (): boolean =>
    takesUnboundGpus && unboundGpus !== null && boundGpusOf(json).bundles.length === 0;
  if (given !== undefined || (count !== null && !hasOnlyUnboundGpus())) {
    const hasOwnChallenge = given !== undefined || challenge !== null;
    return { kind: 'machine with GPUs', evidence, gpus: demandedGpus(given, json, request), hasOwnChallenge };
  }

  // Beside report data, a challenge is that of unbound GPUs.
  if (challenge === null || reportData !== null) return { kind: 'machine', evidence, answers: null, unboundGpus };
  const site = siteIn(json);
  return site === null
    ? { kind: 'machine', evidence, answers: answersTo(challenge, json), unboundGpus }
    : { kind: 'site', evidence, site, challenge, unboundGpus };
}

function unboundIn(json: unknown, areTaken: boolean): UnboundGpus | null {
  if (areTaken) return unboundGpusOf(json);
  const unbound = orNull(VerifyInputError, () => unboundGpusOf(json));
  return unbound?.isAlone === false ? unbound : null;
}

function assertOnlyGpusExpected({ expected }: Request): void {
  const { reportData, appId, composeHash, osImageHash, kmsRoot, device, mrAggregated, challenge, gpus } = expected;
  const ofMachine = [
    reportData,
    appId,
    composeHash,
    osImageHash,
    kmsRoot,
    device,
    mrAggregated,
    allowedPlatforms(expected),
  ];
  if (ofMachine.every((value) => value === null) && (challenge === null || gpus !== null)) return;
  throw new VerifyInputError(
    'USAGE',
    'this is evidence of GPUs alone: it has no application, image, platform, device id or report data, and a challenge needs the number of GPUs',
  );
}
