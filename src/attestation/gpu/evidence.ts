import { parseBase64 } from '../../lib/encoding/base64.ts';
import { JsonFields, isJsonObject } from '../../lib/encoding/json-fields.ts';
import { parseBoundedJson, parseIfJson } from '../../lib/encoding/json-limits.ts';
import { decodePem, encodePem, PemError } from '../../lib/encoding/pem.ts';
import { utf8 } from '../../lib/encoding/utf8.ts';
import { VerificationError } from '../../lib/errors/verification-error.ts';
import { MAX_REPORT_LENGTH } from './report.ts';

/** What one GPU or switch hands out about itself. */
export interface DeviceEvidence {
  /** Its signed report. */
  readonly report: Uint8Array;
  /** DER, the device's own first. */
  readonly certificates: readonly Uint8Array[];
}

/** GPUs and switches of one machine. */
export const MAX_DEVICES = 64;
const MAX_CERTIFICATES = 8;
const MAX_PEM_LENGTH = 64 * 1024;
export const MAX_BUNDLE_LENGTH = MAX_DEVICES * 64 * 1024;

/** True for evidence of GPUs, as `AttestGpu` returns it; nothing else about it is checked. */
export function isGpuBundle(bytes: Uint8Array): boolean {
  return devicesInBundle(parseIfJson(Buffer.from(bytes).toString('utf8'))) !== null;
}

/** The entries of a bundle: a bare array, the output of nvattest, or a request to NVIDIA's attestation service. */
export function devicesInBundle(value: unknown): readonly unknown[] | null {
  const entries = isJsonObject(value) ? (value['evidences'] ?? value['evidence_list']) : value;
  return Array.isArray(entries) ? entries : null;
}

/**
 * Reads a bundle `nvidia-nvattest-collect-evidence-json-v1`, as `AttestGpu` returns it: a JSON array with an entry for each
 * device, or the object that contains it (notes/gpu-evidence.md section 1.2). What it says about the devices beside their
 * reports is ignored.
 * @throws VerificationError GPU_EVIDENCE_MALFORMED
 */
export function parseGpuBundle(bytes: Uint8Array): readonly DeviceEvidence[] {
  if (bytes.length > MAX_BUNDLE_LENGTH) throw malformed(`${bytes.length} bytes, at most ${MAX_BUNDLE_LENGTH}`);
  let value: unknown;
  try {
    value = parseBoundedJson(utf8.decode(bytes));
  } catch (cause) {
    throw malformed('not JSON', { cause });
  }
  const entries = devicesInBundle(value);
  if (entries === null || entries.length === 0 || entries.length > MAX_DEVICES)
    throw malformed(`not a list of 1 to ${MAX_DEVICES} devices`);
  return entries.map((entry: unknown, i) => {
    const fields = new JsonFields(entry, `device ${i + 1}`, malformed);
    const report = fromBase64(fields, 'evidence', MAX_REPORT_LENGTH);
    const chain = Buffer.from(fromBase64(fields, 'certificate', MAX_PEM_LENGTH)).toString('latin1');
    return { report, certificates: parseDeviceChain(chain) };
  });
}

function fromBase64(fields: JsonFields, key: string, maxLength: number): Uint8Array {
  const text = fields.string(key);
  const bytes = text.length > 2 * maxLength ? null : parseBase64(text);
  if (bytes === null || bytes.length > maxLength)
    throw fields.refusal(key, `is not base64 of at most ${maxLength} bytes`);
  return bytes;
}

/**
 * Reads the certificates of a device from PEM. Nothing may stand between them, so that no character can be changed
 * unnoticed. Zero bytes at the end are ignored: drivers hand out the padding of their buffer.
 * @returns DER, the device's own first
 * @throws VerificationError GPU_EVIDENCE_MALFORMED
 */
export function parseDeviceChain(pem: string): readonly Uint8Array[] {
  if (pem.length > MAX_PEM_LENGTH)
    throw malformed(`certificates of ${pem.length} characters, at most ${MAX_PEM_LENGTH}`);
  let certificates: readonly Uint8Array[];
  try {
    certificates = decodePem(pem, 'CERTIFICATE', MAX_CERTIFICATES);
  } catch (cause) {
    if (cause instanceof PemError) throw malformed('the certificates are not PEM', { cause });
    throw cause;
  }
  const again = certificates.map((der) => encodePem('CERTIFICATE', der)).join('');
  let end = pem.length;
  while (pem[end - 1] === '\0') end--;
  if (withoutSpace(again) !== withoutSpace(pem.slice(0, end))) throw malformed('more than certificates in the PEM');
  return certificates;
}

function withoutSpace(text: string): string {
  return text.replaceAll(/[ \t\r\n]/g, '');
}

function malformed(detail: string, options?: { readonly cause?: unknown }): VerificationError {
  return new VerificationError('GPU_EVIDENCE_MALFORMED', `GPU evidence: ${detail}`, options);
}
