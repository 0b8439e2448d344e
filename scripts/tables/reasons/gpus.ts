import type { Row } from './row.ts';

/** Why the evidence of GPUs is refused. */
export const GPUS = [
  {
    codes: ['GPU_MEASUREMENTS_MISMATCH', 'GPU_SECURITY_VERSION_TOO_LOW'],
    text: 'The firmware is not as NVIDIA published it. Update the driver and the VBIOS, and see the [known exceptions](docs/guides/gpu-attestation.md#genuine-machines-that-are-refused)',
  },
  {
    codes: ['GPU_FIRMWARE_NOT_SECURE', 'GPU_NOT_PROTECTED'],
    text: 'The GPU has debug mode or developer tools on, or runs insecure firmware. Do not use it until the host has corrected that',
  },
  {
    codes: ['GPU_NONCE_MISMATCH', 'GPU_BINDING_MISMATCH', 'GPU_DEVICE_TWICE', 'GPU_TOPOLOGY_MISMATCH'],
    text: 'The evidence mixes different requests or machines. Request it again. If it recurs, treat it as an attack',
  },
  {
    codes: ['GPU_COUNT_MISMATCH', 'GPU_PROTECTED_PCIE_INCOMPLETE'],
    text: 'The evidence has more or fewer devices than expected. Collect that of all GPUs and switches with one nonce',
  },
  {
    codes: ['GPU_NOT_ATTESTED'],
    text: 'The machine attested too few GPUs at boot, or none. Check that the compose file does not turn off `requirements.gpu_policy.attest_gpu`. A stock OS image [cannot meet `minimumGpus`](docs/guides/gpu-attestation.md#keys-only-for-machines-with-gpus)',
  },
  {
    codes: ['GPU_VERSION_NOT_ACCEPTED'],
    text: 'The driver or VBIOS is older than the policy requires, so update it. Or the machine sent no [boot record](docs/guides/gpu-attestation.md#keys-only-for-machines-with-gpus)',
  },
  {
    codes: ['GPU_NOT_OF_MACHINE', 'GPU_BOOT_RECORD_MISMATCH'],
    text: 'A GPU has changed since boot, or the boot record in `attestation.out` has. Reboot the machine. If you cannot explain the change, suspect an attack',
  },
  {
    codes: ['GPU_REPORT_SIGNATURE_INVALID', 'GPU_FWID_MISMATCH', 'GPU_CHIP_MISMATCH', 'GPU_CHAIN_ROOT_UNKNOWN'],
    text: "The report was altered, or is not NVIDIA's. Such evidence is rightly refused",
  },
  {
    codes: [
      'GPU_REFERENCE_MALFORMED',
      'GPU_REFERENCE_SIGNATURE_INVALID',
      'GPU_REFERENCE_DIGEST_MISMATCH',
      'GPU_REFERENCE_PRODUCT_MISMATCH',
      'GPU_REFERENCE_VERSION_MISMATCH',
      'GPU_REFERENCES_OVERLAP',
    ],
    text: "NVIDIA's reference measurements are damaged, or are for other firmware. Fetch them again",
  },
  {
    codes: [
      'GPU_MODEL_UNSUPPORTED',
      'GPU_EVENT_UNSUPPORTED',
      'GPU_RESPONDER_UNSUPPORTED',
      'GPU_REPORT_VERSION_UNSUPPORTED',
      'GPU_NVDEC_STATE_UNKNOWN',
    ],
    text: 'This release does not know this kind of GPU or report. Look for a newer release',
  },
  {
    codes: [
      'GPU_EVIDENCE_MALFORMED',
      'GPU_EVENT_MALFORMED',
      'GPU_BOOT_RECORD_MALFORMED',
      'GPU_REPORT_MALFORMED',
      'GPU_CHAIN_NOT_EXACT',
      'GPU_CHAIN_KEY_USAGE',
      'GPU_FWID_MALFORMED',
    ],
    text: 'The evidence is damaged or incomplete. Collect it again',
  },
] as const satisfies readonly Row[];
