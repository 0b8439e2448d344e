// The library's functions for GPUs, with their arguments checked.
import { isBytes } from '../../lib/encoding/bytes.ts';
import { withInherited } from '../../lib/encoding/json-fields.ts';
import { boundGpusOf, bundlesIn, type GpusInAnswer, type UnboundGpus, unboundGpusOf } from '../forms/gpu-answer.ts';
import { jsonIn } from '../forms/unwrap.ts';
import { type DeviceEvidence, parseGpuBundle as parseBytes } from '../gpu/evidence.ts';
import type { GpuAnswers, GpuOptions, GpuQuestion, GpuVerdict, LookedUpVerdict } from '../gpu/options.ts';
import * as unchecked from '../gpu/verify.ts';
import type { Input } from '../verdict/options.ts';
import { bytesOf, checkKeys, isRecord, kindOf, usage } from './arguments.ts';
import { checkGpuTolerance, GPU_TOLERANCE } from './judge-options.ts';

const DEMANDING = ['nonce', 'expectedGpus'];

/**
 * Finds the evidence of GPUs in the answer of `GET /attestation?gpus=true` or `Attest`.
 * @param input an answer, or evidence in any other form, which has none
 * @throws VerifyInputError
 */
export function gpusInAnswer(input: Input): GpusInAnswer {
  return boundGpusOf(jsonIn(bytesOf(input, 'the answer')));
}

/**
 * Finds a bundle of GPUs alone, or one in the field `nvidia_payload` of an inference service.
 * @throws VerifyInputError
 */
export function unboundGpusIn(input: Input): UnboundGpus | null {
  return unboundGpusOf(jsonIn(bytesOf(input, 'the answer')));
}

/** Reads the output of `AttestGpu` or `nvattest collect-evidence`. @throws VerificationError, VerifyInputError */
export function parseGpuBundle(bundle: Input): readonly DeviceEvidence[] {
  const bytes = bytesOf(bundle, 'the bundle');
  const bundles = bundlesOfResponse(jsonIn(bytes));
  return bundles === null ? parseBytes(bytes) : bundles.flatMap(parseBytes);
}

/** The bundles in the response of `AttestGpu`, or in the list that an SDK makes of it; null for anything else. */
function bundlesOfResponse(json: unknown): readonly Uint8Array[] | null {
  const list = isRecord(json) ? json['bundles'] : json;
  const isBundle = (entry: unknown): boolean => isRecord(entry) && 'format' in entry && !('certificate' in entry);
  return Array.isArray(list) && list.length > 0 && list.every(isBundle) ? bundlesIn(list) : null;
}

/**
 * Judges the GPUs and switches of one machine by what is known.
 * @param options.answer what is known of what NVIDIA publishes; null for anything else
 * @throws VerificationError the first reason against them; VerifyInputError USAGE
 */
export function verifyGpus(
  evidence: readonly DeviceEvidence[],
  options: GpuOptions & { readonly answer: (question: GpuQuestion) => Uint8Array | null },
): GpuVerdict {
  check(evidence, options, 'answer');
  if (typeof options.answer !== 'function') throw usage(`answer must be a function, but is ${kindOf(options.answer)}`);
  return unchecked.verifyGpus(evidence, withInherited(options, [...DEMANDING, 'now', 'roots', 'answer']));
}

/**
 * The same, but looks up what is missing, and returns only if every device is verified.
 * @throws as `verifyGpus`; CollateralError COLLATERAL_UNAVAILABLE if something that NVIDIA publishes cannot be had
 */
export async function judgeGpus(
  evidence: readonly DeviceEvidence[],
  options: GpuOptions & { readonly answers: GpuAnswers },
): Promise<LookedUpVerdict> {
  check(evidence, options, 'answers');
  if (typeof options.answers?.lookUp !== 'function') throw usage('answers must be the member gpus of your sources');
  const verdict = await unchecked.judgeGpus(
    evidence,
    withInherited(options, [...DEMANDING, 'now', 'roots', 'answers']),
  );
  unchecked.assertVerified(verdict);
  return verdict;
}

function check(evidence: unknown, options: GpuOptions, source: string): void {
  if (!Array.isArray(evidence)) throw usage(`the evidence must come from parseGpuBundle, but is ${kindOf(evidence)}`);
  checkKeys(options as unknown, 'the options', {
    demanding: DEMANDING,
    others: ['now', 'roots', 'extraRoots', 'memory', source, ...GPU_TOLERANCE],
  });
  checkGpuTolerance(options, 'the options');
  const { now, nonce, roots, expectedGpus = null } = options;
  if (!Number.isFinite(now)) throw usage(`now must be unix seconds, but is ${kindOf(now)}`);
  if (!isBytes(nonce)) throw usage(`nonce must be bytes, but is ${kindOf(nonce)}`);
  if (!isBytes(roots?.device)) throw usage('roots must come from nvidiaRoots');
  if (expectedGpus !== null && !Number.isInteger(expectedGpus)) throw usage('expectedGpus must be a number');
}
