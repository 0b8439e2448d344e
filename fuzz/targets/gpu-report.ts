import { gpusInAnswer } from '../../src/attestation/library/gpus.ts';
import { parseGpuBundle } from '../../src/attestation/gpu/evidence.ts';
import { readOpaqueData } from '../../src/attestation/gpu/opaque-data.ts';
import { referencesOf } from '../../src/attestation/gpu/report-fields.ts';
import { parseReport, readMeasurements } from '../../src/attestation/gpu/report.ts';
import { VerifyInputError } from '../../src/lib/errors/verify-input-error.ts';
import { mutateJson } from '../engine/codec-mutator.ts';
import { anyOf, checkBounded } from '../engine/properties.ts';
import { check, type Target } from '../engine/target.ts';

const refusals = new Set([
  'GPU_EVIDENCE_MALFORMED',
  'GPU_REPORT_MALFORMED',
  'GPU_REPORT_VERSION_UNSUPPORTED',
  'INPUT_UNREADABLE',
]);

const MODELS = [
  { kind: 'gpu', chip: 'GH100', name: '' },
  { kind: 'switch', chip: 'LS_10', name: '' },
] as const;

/** Reports of GPUs (SPDM measurements and NVIDIA's own fields), bundles of them, and answers with bundles. */
export const target: Target = {
  maxLength: 1 << 14,
  refusals,
  dictionary: [Buffer.from('NVDAOD'), Uint8Array.of(0x11, 0xe0), Uint8Array.of(0x11, 0x60), Uint8Array.of(0x33, 0)],
  mutators: [mutateJson],
  run: (input) =>
    anyOf(refusals, [
      () => {
        const report = parseReport(input);
        check(report.signed.length + report.signature.length === input.length, 'a report has nothing but its parts');
        checkBounded([...readMeasurements(report).values()], report.record);
        checkBounded(
          [...readOpaqueData(report.opaque).fields.values()].map(({ value }) => value),
          report.opaque,
        );
      },
      ...MODELS.map((model) => () => {
        const names = referencesOf(model, readOpaqueData(parseReport(input).opaque));
        check(
          names.every(({ id }) => /^NV_[\w.]{1,128}$/.test(id)),
          'a report chooses no other URL',
        );
      }),
      () => {
        const { bundles } = gpusInAnswer(input);
        if (bundles.length === 0) throw new VerifyInputError('INPUT_UNREADABLE', 'no answer with GPUs');
        checkBounded(bundles, input);
      },
      () =>
        checkBounded(
          parseGpuBundle(input).flatMap(({ report, certificates }) => [report, ...certificates]),
          input,
        ),
    ]),
};
