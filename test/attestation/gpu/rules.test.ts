import { describe, expect, test } from 'vitest';
import type { DeviceEvidence } from '../../../src/attestation/gpu/evidence.ts';
import { FIELD } from '../../../src/attestation/gpu/report-fields.ts';
import { verifyGpus } from '../../../src/attestation/gpu/verify.ts';
import { developmentReferenceChain } from '../../../src/simulator/gpu/gpu-pki.ts';
import { signReference } from '../../../src/simulator/gpu/gpu-reference.ts';
import { DEVELOPMENT_DRIVER } from '../../../src/simulator/gpu/gpu-report.ts';
import { device, protectedPcieMachine } from '../../support/attestation/mini-nvidia.ts';
import { refusedWith } from '../../support/refused-with.ts';
import { sampleGpu } from '../../support/attestation/sample-gpu.ts';
import { SEED } from '../../support/development-kms.ts';

const { evidence, at: now, nonce, roots } = sampleGpu;
const verify = (devices: readonly DeviceEvidence[], changes: Partial<Parameters<typeof verifyGpus>[1]> = {}) =>
  verifyGpus(devices, { now, nonce, roots, answer: () => null, ...changes }).devices;

describe('a device', () => {
  const padded = { ...evidence, report: Uint8Array.of(...evidence.report, 0, 0) };

  test('may be a Blackwell, and write versioned opaque data', () => {
    expect(verify([device(1, { model: 'GB100 A01 GSP', versioned: true })])).toMatchObject([
      { chip: 'GB100', opaqueVersion: 1, driverVersion: DEVELOPMENT_DRIVER },
    ]);
  });

  test('must measure what the reference measurements say', () => {
    const { answer } = sampleGpu;
    expect(verify([device(1)], { answer })).toMatchObject([{ measurements: { result: 'match' } }]);
    expect(() => verify([device(1, { zeroed: 3 })], { answer })).toThrow(
      expect.objectContaining({ code: 'GPU_MEASUREMENTS_MISMATCH' }),
    );
  });

  test('may pad its report where that is allowed', () => {
    expect(verify([padded], { allowTrailingZeros: true })).toEqual(verify([evidence]));
  });

  test.each<[string, DeviceEvidence, string]>([
    ['a padded report', padded, 'GPU_REPORT_MALFORMED'],
    ['the chain of another', { ...device(1), report: evidence.report }, 'GPU_REPORT_SIGNATURE_INVALID'],
    ['a short chain', { ...evidence, certificates: evidence.certificates.slice(1) }, 'GPU_CHAIN_NOT_EXACT'],
    ['another responder', device(1, { model: 'GB100 A01 FSP' }), 'GPU_RESPONDER_UNSUPPORTED'],
    ['an unknown chip', device(1, { model: 'XY100 A01 GSP' }), 'GPU_MODEL_UNSUPPORTED'],
    ['a report of another chip', device(1, { fields: { [FIELD.chip]: Buffer.from('GB100') } }), 'GPU_CHIP_MISMATCH'],
    ['uncertified firmware', device(1, { fields: { [FIELD.fwid]: new Uint8Array(48) } }), 'GPU_FWID_MISMATCH'],
  ])('is refused with %s', (_, given, code) => {
    expect(() => verify([given])).toThrow(expect.objectContaining({ code }));
  });
});

describe('a machine in protected-PCIe mode', () => {
  const { gpus, switches } = protectedPcieMachine();

  test('has eight GPUs and four switches', () => {
    expect(verify([...gpus, ...switches]).map(({ kind }) => kind)).toEqual([
      ...Array(8).fill('gpu'),
      ...Array(4).fill('switch'),
    ]);
  });

  test.each([
    ['a GPU missing', [...gpus.slice(1), ...switches], 'GPU_PROTECTED_PCIE_INCOMPLETE'],
    ['a switch missing', [...gpus, ...switches.slice(1)], 'GPU_PROTECTED_PCIE_INCOMPLETE'],
    ['a GPU in another mode', [...gpus.with(0, device(0)), ...switches], 'GPU_PROTECTED_PCIE_INCOMPLETE'],
    ['a GPU twice', [...gpus.slice(1), ...gpus.slice(-1), ...switches], 'GPU_DEVICE_TWICE'],
    ['the switches of another', [...gpus, ...protectedPcieMachine(20).switches], 'GPU_TOPOLOGY_MISMATCH'],
  ])('is refused with %s', (_, devices, code) => {
    expect(() => verify(devices)).toThrow(expect.objectContaining({ code }));
  });
});

describe('reference measurements of a driver', () => {
  const signer = developmentReferenceChain(SEED);
  const stranger = developmentReferenceChain(new Uint8Array(32));
  const listed = { version: DEVELOPMENT_DRIVER, indices: [20] };
  const changed = Buffer.from(signReference(signer, listed)).toString().replace('index="20"', 'index="21"');

  test.each([
    ['changed after signing', Buffer.from(changed), 'GPU_REFERENCE_DIGEST_MISMATCH'],
    [
      'signed by another key',
      signReference({ ...signer, key: stranger.key }, listed),
      'GPU_REFERENCE_SIGNATURE_INVALID',
    ],
    ['under another root', signReference(stranger, listed), 'GPU_CHAIN_ROOT_UNKNOWN'],
    [
      'of another version',
      signReference(signer, { ...listed, version: '535.86.09' }),
      'GPU_REFERENCE_VERSION_MISMATCH',
    ],
    ['about the VBIOS too', signReference(signer, { ...listed, indices: [0] }), 'GPU_REFERENCES_OVERLAP'],
  ])('are refused when %s', (_, file, code) => {
    const answer: typeof sampleGpu.answer = (question) =>
      question.key.includes('DRIVER') ? file : sampleGpu.answer(question);
    expect(() => verify([evidence], { answer })).toThrow(expect.objectContaining({ code }));
  });
});

test('reference measurements of another chip are refused', () => {
  const file = signReference(developmentReferenceChain(SEED), { version: DEVELOPMENT_DRIVER, indices: [20] });
  const answer: typeof sampleGpu.answer = ({ key }) => (key.includes('DRIVER') ? file : null);
  expect(() => verify([device(1, { model: 'GB100 A01 GSP' })], { answer })).toThrow(
    refusedWith('GPU_REFERENCE_PRODUCT_MISMATCH', 'are for another product'),
  );
});

test.each([
  [FIELD.nvdecState, 'GPU_NVDEC_STATE_UNKNOWN', 'whether its video decoder is on'],
  [FIELD.protectedPcie, 'GPU_REPORT_MALFORMED', 'field 21 of the GPU report'],
  [FIELD.featureFlag, 'GPU_REPORT_MALFORMED', 'field 36 of the GPU report'],
  [34, 'GPU_REPORT_MALFORMED', 'version 3, at most 2'],
])('a report with an unknown value in field %i is refused', (id, code, text) => {
  const given = device(1, { fields: { [id]: Uint8Array.of(3) } });
  expect(() => verify([given], { answer: sampleGpu.answer })).toThrow(refusedWith(code, text));
});

test('a list without devices is not verified', () => {
  expect(() => verify([])).toThrow(refusedWith('GPU_EVIDENCE_MALFORMED', 'no GPU at all'));
});
