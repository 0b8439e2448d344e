import { describe, expect, test } from 'vitest';
import { runGpuCase } from '../../../support/attestation/gpu-cases.ts';
import { type GpuCase, gpuCases } from '../../../support/attestation/gpu-vectors.ts';

// Reports of real H100, H200, B200 and NVSwitch devices, with what an independent implementation says about them.

/** The codes of this project for each refusal named in the vectors. */
const CODES: Readonly<Record<string, readonly string[]>> = {
  'report-trailing': ['GPU_REPORT_MALFORMED'],
  'report-signature': ['GPU_REPORT_SIGNATURE_INVALID'],
  nonce: ['GPU_NONCE_MISMATCH'],
  'chain-responder': ['GPU_RESPONDER_UNSUPPORTED'],
  'chain-signature': ['CERTIFICATE_SIGNATURE_INVALID'],
  'ppcie-count': ['GPU_PROTECTED_PCIE_INCOMPLETE'],
  'ppcie-switches': ['GPU_TOPOLOGY_MISMATCH'],
  'set-duplicate': ['GPU_DEVICE_TWICE'],
  'rim-chain-time': ['CERTIFICATE_EXPIRED'],
  'rim-chain-root': ['GPU_CHAIN_ROOT_UNKNOWN'],
  'rim-chain-signature': ['CERTIFICATE_SIGNATURE_INVALID'],
  'rim-signature': ['GPU_REFERENCE_SIGNATURE_INVALID'],
  'rim-digest': ['GPU_REFERENCE_DIGEST_MISMATCH'],
  'rim-version': ['GPU_REFERENCE_VERSION_MISMATCH'],
  'ocsp-time': ['OCSP_EXPIRED'],
  'ocsp-issuer': ['OCSP_NOT_FOR_CERTIFICATE'],
  'ocsp-signer-signature': ['CERTIFICATE_SIGNATURE_INVALID'],
};

describe('reports of real devices', () => {
  test('there are all 48 cases', () => expect(gpuCases).toHaveLength(48));

  test.each(gpuCases.map((each): [string, GpuCase] => [each.name, each]))('%s', (_, each) => {
    if ('refused' in each.expect) {
      const codes = CODES[each.expect.refused] ?? [];
      expect(() => runGpuCase(each)).toThrow(
        expect.objectContaining({ code: expect.toSatisfy((code: string) => codes.includes(code)) }),
      );
    } else expect(runGpuCase(each)).toEqual(each.expect.ok);
  });
});
