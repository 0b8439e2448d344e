import { decodeAttestation } from '../../attestation/wire/decode.ts';
import type { AgentResponseOf } from '../../client/messages.ts';
import { makeProofForAgent, PROOF_KEY_NAME } from '../../lib/crypto/key-proof.ts';
import { equalBytes } from '../../lib/encoding/bytes.ts';
import { hex, parseHex } from '../../lib/encoding/hex.ts';
import { EvidenceSourceError } from '../../lib/errors/evidence-source-error.ts';
import { VerificationError } from '../../lib/errors/verification-error.ts';
import type { OwnEvidence } from './own-evidence.ts';
import { type AgentCall, RefusedArgument } from './agent-http.ts';

/**
 * Evidence of the KMS's own machine from the guest agent on it (notes/kms.md sections 7 and 12).
 * @param knownProofKey for a caller that has the application's keys; others ask the agent for the proof key
 */
export function createAgentEvidence(call: AgentCall, knownProofKey?: Uint8Array): OwnEvidence {
  /** On SEV-SNP, our agent attests 64 bytes only with a proof (spec/key-release.md section 5.4). */
  let needsProof = false;
  const askWithProof = async (reportData: Uint8Array, signal?: AbortSignal): Promise<AgentResponseOf<'Attest'>> => {
    // The agent may have restarted with the keys of another epoch, so the key is not kept.
    const proofKey =
      knownProofKey ?? Buffer.from(String((await call('GetKey', { path: PROOF_KEY_NAME }, signal)).key), 'hex');
    const proof = hex(makeProofForAgent(proofKey, reportData));
    const response = await call('Attest', { report_data: hex(reportData), proof }, signal);
    needsProof = true;
    return response;
  };
  const ask = (reportData: Uint8Array, signal?: AbortSignal): Promise<AgentResponseOf<'Attest'>> =>
    call('Attest', { report_data: hex(reportData) }, signal).catch(async (refusal: unknown) => {
      if (!(refusal instanceof RefusedArgument)) throw refusal;
      return askWithProof(reportData, signal).catch((cause: unknown) => {
        const isRefused = cause instanceof EvidenceSourceError && cause.code === 'DEVICE_FAILED';
        throw isRefused
          ? failed(`${refusal.message}. A proof with the key ${PROOF_KEY_NAME} failed too`, cause)
          : cause;
      });
    });
  return {
    async attest(reportData, { signal } = {}) {
      const { attestation } = await (needsProof ? askWithProof : ask)(reportData, signal);
      const bytes = typeof attestation === 'string' ? parseHex(attestation) : null;
      if (bytes === null) throw failed('guest agent answered Attest without an attestation');
      const decoded = decode(bytes);
      if (!equalBytes(decoded.stack.reportData, reportData))
        throw failed('guest agent attested other report data than it was given');
      return decoded;
    },
  };
}

function decode(bytes: Uint8Array): ReturnType<typeof decodeAttestation> {
  try {
    return decodeAttestation(bytes);
  } catch (cause) {
    throw cause instanceof VerificationError
      ? failed('guest agent answered Attest with something undecodable', cause)
      : cause;
  }
}

function failed(message: string, cause?: unknown): EvidenceSourceError {
  return new EvidenceSourceError('DEVICE_FAILED', message, { cause });
}
