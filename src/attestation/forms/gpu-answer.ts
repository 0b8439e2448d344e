import { isJsonObject } from '../../lib/encoding/json-fields.ts';
import { VerifyInputError } from '../../lib/errors/verify-input-error.ts';
import { devicesInBundle, MAX_DEVICES } from '../gpu/evidence.ts';
import { badField, bytesIn, listIn, objectIn } from './answer-fields.ts';
import { bytesOfText } from './byte-text.ts';

/** The parts of a machine's answer that concern its GPUs, unverified. */
export interface GpusInAnswer {
  /** Fresh evidence, in the order in which the machine vouches for it; empty without GPUs. */
  readonly bundles: readonly Uint8Array[];
  readonly bootRecord: Uint8Array | null;
  /** The challenge that the answer repeats, 32 bytes; null when it has none. */
  readonly challenge: Uint8Array | null;
}

const NONE: GpusInAnswer = { bundles: [], bootRecord: null, challenge: null };

/**
 * Finds the evidence of GPUs in the answer of `GET /attestation?gpus=true` or `Attest`.
 * @param answer its JSON; null for evidence in another form, which has none
 * @throws VerifyInputError INPUT_UNREADABLE
 */
export function boundGpusOf(answer: unknown): GpusInAnswer {
  if (!isJsonObject(answer)) return NONE;
  const [bootRecord = null] = bundlesIn(listIn(answer, 'boottime_gpu_evidence'));
  const { challenge } = answer;
  const bytes = typeof challenge === 'string' ? bytesOfText(challenge) : null;
  return {
    bundles: bundlesIn(listIn(answer, 'gpu_evidence')),
    bootRecord,
    challenge: bytes?.length === 32 ? bytes : null,
  };
}

/** Evidence of GPUs that the report data of no machine vouch for. */
export interface UnboundGpus {
  /** For `parseGpuBundle`. */
  readonly bundle: Uint8Array;
  /** The nonce stated beside the reports; null without one. */
  readonly nonce: Uint8Array | null;
  /** True when the input has nothing else. */
  readonly isAlone: boolean;
}

/**
 * Finds a bundle of GPUs alone, or one in the field `nvidia_payload` of an inference service.
 * @throws VerifyInputError INPUT_UNREADABLE
 */
export function unboundGpusOf(answer: unknown): UnboundGpus | null {
  const isAlone = hasDevices(answer);
  const payload = isAlone || !isJsonObject(answer) ? null : objectIn(answer, 'nvidia_payload');
  if (!isAlone && payload === null) return null;
  const bundle = payload ?? answer;
  const devices = devicesInBundle(bundle);
  if (devices === null) throw badField('nvidia_payload', 'has no array evidence_list');
  if (devices.length === 0) return null;
  const nonce = isJsonObject(bundle) ? bytesIn(bundle, 'nonce') : null;
  return { bundle: new TextEncoder().encode(JSON.stringify(devices)), nonce, isAlone };
}

function hasDevices(value: unknown): boolean {
  if (isJsonObject(value) && ['quote', 'intel_quote', 'attestation'].some((name) => name in value)) return false;
  return devicesInBundle(value)?.some((entry) => isJsonObject(entry) && 'evidence' in entry) ?? false;
}

/** The bytes of each `GpuEvidenceBundle` in JSON. @throws VerifyInputError INPUT_UNREADABLE */
export function bundlesIn(list: readonly unknown[]): readonly Uint8Array[] {
  if (list.length > MAX_DEVICES) throw unreadable(`${list.length} bundles, at most ${MAX_DEVICES}`);
  return list.map((bundle: unknown) => {
    const evidence = isJsonObject(bundle) ? bundle['evidence'] : null;
    const bytes = typeof evidence === 'string' ? bytesOfText(evidence) : null;
    if (bytes === null) throw unreadable('a bundle without hex or base64 in its field evidence');
    return bytes;
  });
}

function unreadable(detail: string): VerifyInputError {
  return new VerifyInputError('INPUT_UNREADABLE', `evidence of GPUs in the answer: ${detail}`);
}
