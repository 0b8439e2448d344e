import { children, DerError, type DerNode, expectTag, oidText, readDer, TAG } from '../../lib/encoding/der.ts';
import { VerificationError } from '../../lib/errors/verification-error.ts';
import type { Certificate } from '../../lib/x509/certificate.ts';

const COMPOSITE_DEVICE_ID = '2.23.133.5.4.1';
const TCB_INFO = '2.23.133.5.4.1.1';
const SHA384 = '2.16.840.1.101.3.4.2.2';
/** Context tags of DiceTcbInfo (TCG DICE Attestation Architecture, section 6.1.1). */
const FWIDS = 0xa6;
const FLAGS = 0x87;
/** Bits 1 to 3 of the flags: notSecure, recovery, debug. Bit 0, notConfigured, is set in every device seen. */
const NOT_SECURE = 0x70;

/** Firmware that holds a device's key, as certified. */
export interface CertifiedFirmware {
  /** SHA-384. */
  readonly fwid: Uint8Array;
  /** OperationalFlags of DiceTcbInfo; null where the certificate has none (Hopper and switches). */
  readonly flags: Uint8Array | null;
}

/**
 * Reads which firmware a device's own certificate is for (notes/gpu-evidence.md section 3.3).
 * @throws VerificationError GPU_FWID_MALFORMED
 */
export function certifiedFirmware({ extensions }: Certificate): CertifiedFirmware {
  const composite = extensions.get(COMPOSITE_DEVICE_ID);
  const tcbInfo = extensions.get(TCB_INFO);
  if ((composite === undefined) === (tcbInfo === undefined)) throw malformed('it is not there once');
  try {
    return tcbInfo === undefined ? fromCompositeId(composite?.value ?? new Uint8Array()) : fromTcbInfo(tcbInfo.value);
  } catch (cause) {
    if (cause instanceof DerError) throw malformed('its extension is malformed', cause);
    throw cause;
  }
}

/** @throws VerificationError GPU_FIRMWARE_NOT_SECURE for firmware in a debug, recovery or otherwise insecure state */
export function assertSecure({ flags }: CertifiedFirmware): void {
  if (((flags?.[0] ?? 0) & NOT_SECURE) !== 0)
    throw new VerificationError(
      'GPU_FIRMWARE_NOT_SECURE',
      'the firmware of the GPU is in a debug, recovery or otherwise insecure state',
    );
}

function fromCompositeId(value: Uint8Array): CertifiedFirmware {
  const [version, key, fwid, ...rest] = children(readDer(value, TAG.sequence), 4);
  expectTag(version, TAG.integer);
  expectTag(key, TAG.sequence);
  if (rest.length > 0) throw new DerError('unexpected element');
  return { fwid: digest(fwid), flags: null };
}

function fromTcbInfo(value: Uint8Array): CertifiedFirmware {
  const fields = children(readDer(value, TAG.sequence), 16);
  const [fwids, ...otherFwids] = fields.filter(({ tag }) => tag === FWIDS);
  const [flags, ...otherFlags] = fields.filter(({ tag }) => tag === FLAGS);
  if (fwids === undefined || flags === undefined || otherFwids.length + otherFlags.length > 0 || flags.value.length < 2)
    throw new DerError('not one list of digests and one set of flags');
  return { fwid: digest(children(fwids, 16)[0]), flags: flags.value.subarray(1) };
}

function digest(node: DerNode | undefined): Uint8Array {
  const [algorithm, value] = children(expectTag(node, TAG.sequence), 2);
  const bytes = expectTag(value, TAG.octetString).value;
  if (oidText(algorithm) !== SHA384 || bytes.length !== 48) throw malformed('it is no SHA-384 digest');
  return bytes;
}

function malformed(detail: string, cause?: unknown): VerificationError {
  return new VerificationError(
    'GPU_FWID_MALFORMED',
    `the GPU's certificate does not say which firmware it is for: ${detail}`,
    { cause },
  );
}
