import { isJsonObject } from '../../encoding/json-fields.js';
import { VerifyInputError } from '../../errors/verify-input-error.js';
import { MAX_DEVICES } from '../gpu/evidence.js';
import { bytesOfText } from './byte-text.js';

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
 * @param input an answer, or evidence in any other form, which has none
 * @throws VerifyInputError INPUT_UNREADABLE
 */
export function gpusInAnswer(input: Uint8Array): GpusInAnswer {
  const answer = jsonIn(input);
  if (!isJsonObject(answer)) return NONE;
  const [bootRecord = null] = bundlesIn(answer['boottime_gpu_evidence'] ?? answer['boottimeGpuEvidence']);
  const { challenge } = answer;
  const bytes = typeof challenge === 'string' ? bytesOfText(challenge) : null;
  return {
    bundles: bundlesIn(answer['gpu_evidence'] ?? answer['gpuEvidence']),
    bootRecord,
    challenge: bytes?.length === 32 ? bytes : null,
  };
}

function jsonIn(input: Uint8Array): unknown {
  try {
    return input[0] === 0x7b ? JSON.parse(new TextDecoder().decode(input)) : null;
  } catch {
    // `readEvidence` reports malformed JSON.
    return null;
  }
}

function bundlesIn(list: unknown): readonly Uint8Array[] {
  if (!Array.isArray(list)) return [];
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
