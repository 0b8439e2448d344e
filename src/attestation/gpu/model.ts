import { VerificationError } from '../../lib/errors/verification-error.ts';
import type { Certificate } from '../../lib/x509/certificate.ts';
import { commonNameOf } from '../../lib/x509/common-name.ts';

/** Chips whose reports are understood: H100 and H200, B200, B300, NVSwitch. */
const CHIPS = { GH100: 'gpu', GB100: 'gpu', GB110: 'gpu', LS_10: 'switch' } as const;
/** The responder of a chip that reports for the whole device. */
const RESPONDERS = { gpu: 'GSP', switch: 'FSP' } as const;

const MODEL = /^([A-Z0-9_]+) [A-Z]\d\d (GSP|FSP) BROM$/;

export type GpuChip = keyof typeof CHIPS;

/** What a device is, by the certificate that NVIDIA issued for it. */
export interface GpuModel {
  readonly kind: 'gpu' | 'switch';
  readonly chip: GpuChip;
  /** As written in the certificate, e.g. `GH100 A01 GSP BROM`. */
  readonly name: string;
}

/**
 * Reads the model from the certificate of the boot ROM, never from what stands beside the report.
 * @throws VerificationError GPU_MODEL_UNSUPPORTED, GPU_RESPONDER_UNSUPPORTED
 */
export function modelOf({ subjectRaw }: Certificate): GpuModel {
  const name = commonNameOf(subjectRaw) ?? '';
  const [, chip = '', responder] = MODEL.exec(name) ?? [];
  if (!isChip(chip))
    throw new VerificationError('GPU_MODEL_UNSUPPORTED', `reports of "${name.slice(0, 64)}" cannot be judged`);
  const kind = CHIPS[chip];
  if (responder !== RESPONDERS[kind])
    throw new VerificationError(
      'GPU_RESPONDER_UNSUPPORTED',
      `the report is from the ${responder} of a ${chip}, which does not speak for the whole device`,
    );
  return { kind, chip, name };
}

function isChip(text: string): text is GpuChip {
  return Object.hasOwn(CHIPS, text);
}
