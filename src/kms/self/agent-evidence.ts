import { decodeAttestation } from '../../attestation/wire/decode.js';
import { makeProofForAgent, PROOF_KEY_NAME } from '../../lib/crypto/key-proof.js';
import { equalBytes } from '../../lib/encoding/bytes.js';
import { hex, parseHex } from '../../lib/encoding/hex.js';
import { EvidenceSourceError } from '../../lib/errors/evidence-source-error.js';
import { VerificationError } from '../../lib/errors/verification-error.js';
import type { OwnEvidence } from './own-evidence.js';
import { type AgentCall, RefusedArgument } from './agent-http.js';

/**
 * Evidence of the KMS's own machine from the guest agent on it (notes/kms.md sections 7 and 12).
 * @param knownProofKey for a caller that has the application's keys; others ask the agent for the proof key
 */
export function createAgentEvidence(call: AgentCall, knownProofKey?: Uint8Array): OwnEvidence {
  const askForProofKey = async (signal?: AbortSignal): Promise<Uint8Array> =>
    Buffer.from(String((await call('GetKey', { path: PROOF_KEY_NAME }, signal)).key), 'hex');
  return {
    async attest(reportData, { signal } = {}) {
      const request = { report_data: hex(reportData) };
      const { attestation } = await call('Attest', request, signal).catch(async (refusal: unknown) => {
        if (!(refusal instanceof RefusedArgument)) throw refusal;
        // On SEV-SNP, our agent attests 64 bytes only with a proof (spec/key-release.md section 5.4).
        const proofKey =
          knownProofKey ??
          (await askForProofKey(signal).catch((cause: unknown) => {
            throw failed(`${refusal.message}. A proof needs the key ${PROOF_KEY_NAME}`, cause);
          }));
        return call('Attest', { ...request, proof: hex(makeProofForAgent(proofKey, reportData)) }, signal);
      });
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
