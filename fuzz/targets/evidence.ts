import { unboundGpusIn } from '../../src/attestation/library/gpus.ts';
import { readEvidence } from '../../src/attestation/forms/read-evidence.ts';
import { mutateJson } from '../engine/codec-mutator.ts';
import { check, type Target } from '../engine/target.ts';

/** Evidence in the forms in which services hand it out: JSON answers, certificates, hex, base64, and the bytes. */
export const target: Target = {
  maxLength: 1 << 16,
  refusals: new Set(['INPUT_UNREADABLE']),
  dictionary: [
    '{"attestation":"',
    '{"quote":"',
    '{"intel_quote":"',
    '"info":{"tcb_info":',
    '"nvidia_payload":{"evidence_list":[',
    'HTTP/1.1 200 OK\r\n\r\n',
    '{"document":"',
    '{"certificate_chain":["',
    '"event_log":"[]"',
    '-----BEGIN CERTIFICATE-----\n',
    '0x',
  ].map((text) => Buffer.from(text)),
  mutators: [mutateJson],
  run: (input) => {
    unboundGpusIn(input);
    const { bytes, binding } = readEvidence(input);
    check(bytes.length > 0 && bytes.length <= input.length, 'evidence is no longer than its text');
    check(binding === null || binding.reportData.length === 64, 'a binding is of 64 bytes');
  },
};
