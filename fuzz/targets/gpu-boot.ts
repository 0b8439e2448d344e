import { parseGpuBootEvent } from '../../src/attestation/gpu/boot-event.ts';
import { parseBootRecord } from '../../src/attestation/gpu/boot-record.ts';
import { MAX_DEVICES } from '../../src/attestation/gpu/evidence.ts';
import { mutateJson } from '../engine/codec-mutator.ts';
import { anyOf } from '../engine/properties.ts';
import { check, type Target } from '../engine/target.ts';

const refusals = new Set([
  'GPU_EVENT_MALFORMED',
  'GPU_EVENT_UNSUPPORTED',
  'GPU_BOOT_RECORD_MALFORMED',
  'GPU_NOT_PROTECTED',
]);

/** What a machine writes down about its GPUs when it boots: the measured event, and the record whose hash it has. */
export const target: Target = {
  maxLength: 1 << 14,
  refusals,
  dictionary: [Buffer.from('"cc_mode":"ppcie"'), Buffer.from('"gpu_output":"7b'), Buffer.from('"claims":[{')],
  mutators: [mutateJson],
  run: (input) =>
    anyOf(refusals, [
      () => {
        const { devices, recordHash } = parseGpuBootEvent(input);
        check(
          devices > 0 && devices <= MAX_DEVICES && recordHash.length === 32,
          'an event names GPUs and their record',
        );
      },
      ...(['on', 'ppcie'] as const).map((ccMode) => () => {
        const gpus = parseBootRecord(input, ccMode);
        check(gpus.length <= MAX_DEVICES, 'a record is about one machine');
        check(
          gpus.every(({ ueid }) => ueid.length <= input.length),
          'nothing expands',
        );
      }),
    ]),
};
