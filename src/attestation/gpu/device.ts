import { equalBytes } from '../../lib/encoding/bytes.ts';
import { hex } from '../../lib/encoding/hex.ts';
import { VerificationError } from '../../lib/errors/verification-error.ts';
import type { Certificate } from '../../lib/x509/certificate.ts';
import { isP384Signature } from '../../lib/x509/p384-signature.ts';
import type { TimeWindow } from '../../lib/x509/time-window.ts';
import { type ChainOptions, verifyChain } from './chain.ts';
import type { DeviceClaims } from './claims.ts';
import type { Measured } from './compare.ts';
import type { DeviceEvidence } from './evidence.ts';
import { assertSecure, certifiedFirmware } from './fwid.ts';
import { type GpuModel, modelOf } from './model.ts';
import { type OpaqueData, readOpaqueData } from './opaque-data.ts';
import { parseReport, readMeasurements } from './report.ts';
import {
  driverVersion,
  FIELD,
  fieldValue,
  isOn,
  type ReferenceName,
  referencesOf,
  smallInteger,
  vbiosVersion,
} from './report-fields.ts';

/** Device, boot ROM, provisioner, identity of the chip, root. */
const CHAIN_LENGTH = 5;
/** The identifier of a device on its links is the end of the boot ROM's serial number. */
const PDI_LENGTH = 8;

export interface DeviceOptions extends ChainOptions {
  /** What the device must have signed, 32 bytes. */
  readonly nonce: Uint8Array;
  /** Accepts zeros behind the signature, which some drivers leave there. */
  readonly allowTrailingZeros?: boolean;
}

/** A device of NVIDIA that signed the nonce. Nothing is known yet about its firmware and the revocation of its keys. */
export interface GenuineDevice extends Measured {
  readonly claims: Omit<DeviceClaims, 'measurements' | 'revocation'>;
  /** The device's own first, root last. */
  readonly certificates: readonly Certificate[];
  readonly windows: readonly TimeWindow[];
  readonly references: readonly ReferenceName[];
}

/**
 * Verifies that NVIDIA certified a device, and that the device signed its report for this nonce (notes/gpu-evidence.md,
 * steps 2 and 4).
 * @throws VerificationError of the GPU codes, and those of `verifyPath`
 */
export function verifyDevice({ report: bytes, certificates }: DeviceEvidence, options: DeviceOptions): GenuineDevice {
  const chain = verifyChain(certificates, CHAIN_LENGTH, options);
  const [leaf, bootRom] = chain.certificates;
  if (leaf === undefined || bootRom === undefined) throw new TypeError('a verified chain has all its certificates');
  const model = modelOf(bootRom);
  const report = parseReport(bytes, options);
  if (!isP384Signature(chain.leafKey, report.signed, report.signature))
    throw new VerificationError('GPU_REPORT_SIGNATURE_INVALID', 'the report is not signed by the GPU it came with');
  if (!equalBytes(report.nonce, options.nonce))
    throw new VerificationError(
      'GPU_NONCE_MISMATCH',
      'the GPU signed another nonce: the report was made for something else',
    );
  const data = readOpaqueData(report.opaque);
  checkChip(model, data);
  const firmware = certifiedFirmware(leaf);
  assertSecure(firmware);
  const reported = fieldValue(data, FIELD.fwid);
  if (reported !== null && !equalBytes(reported, firmware.fwid))
    throw new VerificationError('GPU_FWID_MISMATCH', 'the GPU runs other firmware than its certificate is for');
  return {
    claims: {
      kind: model.kind,
      chip: model.chip,
      hwModel: model.name,
      ueid: BigInt(`0x${hex(leaf.serial)}`).toString(),
      pdi: hex(bootRom.serial.slice(-PDI_LENGTH)),
      fwid: hex(firmware.fwid),
      fwidInReport: reported !== null,
      opaqueVersion: data.version,
      driverVersion: driverVersion(model, data),
      vbiosVersion: vbiosVersion(model, data),
      featureFlag: smallInteger(data, FIELD.featureFlag),
      protectedPcie: isOn(data, FIELD.protectedPcie),
    },
    certificates: chain.certificates,
    windows: chain.windows,
    references: referencesOf(model, data),
    measurements: readMeasurements(report),
    data,
  };
}

/** Newer reports name their chip. */
function checkChip({ chip }: GpuModel, data: OpaqueData): void {
  const reported = fieldValue(data, FIELD.chip);
  if (reported !== null && Buffer.from(reported).toString('latin1').replace(/\0+$/, '') !== chip)
    throw new VerificationError('GPU_CHIP_MISMATCH', 'the report is about another chip than its certificate');
}
