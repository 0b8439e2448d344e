import { decodeAttestation } from '../../attestation/wire/decode.js';
import { equalBytes } from '../../lib/encoding/bytes.js';
import { hex, parseHex } from '../../lib/encoding/hex.js';
import { EvidenceSourceError } from '../../lib/errors/evidence-source-error.js';
import { VerificationError } from '../../lib/errors/verification-error.js';
import type { OwnEvidence } from './own-evidence.js';
import type { AgentCall } from './agent-http.js';

/** Evidence of the KMS's own machine from the guest agent on it (notes/kms.md sections 7 and 12). */
export function createAgentEvidence(call: AgentCall): OwnEvidence {
  return {
    async attest(reportData, { signal } = {}) {
      const { attestation } = await call('Attest', { report_data: hex(reportData) }, signal);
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
