import { createHash, sign } from 'node:crypto';
import { littleEndian } from '../../attestation/launch/little-endian.ts';
import type { TdReport } from '../../attestation/tdx/quote.ts';
import { seededBytes, seededKey, type SeededKey } from '../seeded-keys.ts';
import { DEVELOPMENT_MACHINE } from './tdx-machine.ts';
import type { DevelopmentTdxPki } from './tdx-pki.ts';

/** The quote's statements about the trust domain. Measurements are 48 bytes each. */
export type TdMeasurements = Pick<
  TdReport,
  'mrTd' | 'mrConfigId' | 'mrOwner' | 'mrOwnerConfig' | 'rtmrs' | 'tdAttributes' | 'xfam'
>;

/** SEPT_VE_DISABLE alone: the only attribute production verifiers demand, and no debug bit. */
export const DEFAULT_TD_ATTRIBUTES: Uint8Array = Uint8Array.of(0, 0, 0, 0x10, 0, 0, 0, 0);
/** x87, SSE, AVX, AVX-512, PKRU, AMX: the features current hosts grant. */
export const DEFAULT_XFAM: Uint8Array = Uint8Array.of(0xe7, 0x02, 0x06, 0, 0, 0, 0, 0);

/** Quote version and, for version 5, body type. */
export type TdxQuoteFormat = 'v4' | 'v5-type2' | 'v5-type3' | 'v5-type4';

/** A quoting enclave of the development platform. */
export interface DevelopmentQuoter {
  /**
   * A TDX quote over 64 bytes of report data (about 5 KiB; one ECDSA signature, well under a millisecond).
   * @throws TypeError for a field of the wrong length.
   */
  quote(td: TdMeasurements, reportData: Uint8Array): Uint8Array;
}

/** Intel's quoting enclave vendor id; verifiers refuse any other (notes/attestation.md section 6.3, step 1). */
const QE_VENDOR_ID = Buffer.from('939a7233f79c4ca9940a0db3957f0607', 'hex');

/**
 * Creates the attestation key and its certification once, as a real quoting enclave does, so that a quote costs one
 * signature.
 * @throws TypeError unless `seed` is 32 bytes
 */
export function createDevelopmentQuoter(
  seed: Uint8Array,
  pki: DevelopmentTdxPki,
  format: TdxQuoteFormat = 'v4',
): DevelopmentQuoter {
  const attestationKey = seededKey(seed, 'p256', 'tdx-attestation-key');
  const qeId = seededBytes(seed, 'tdx-qe-id', 16);
  const endorsed = endorsement(attestationKey, seededBytes(seed, 'tdx-qe-auth', 32), pki);
  const tdId = seededBytes(seed, 'tdx-td-id', 32);
  return {
    quote(td, reportData) {
      const report = body(td, reportData);
      const signed = Buffer.concat(
        format === 'v4' ? [header(4, qeId), report] : [header(5, qeId), describedBody(format, report, tdId)],
      );
      const signature = sign('sha256', signed, { key: attestationKey.privateKey, dsaEncoding: 'ieee-p1363' });
      return new Uint8Array(Buffer.concat([signed, u32(signature.length + endorsed.length), signature, endorsed]));
    },
  };
}

function header(version: 4 | 5, qeId: Uint8Array): Buffer {
  const bytes = Buffer.alloc(48);
  bytes.writeUInt16LE(version, 0);
  bytes.writeUInt16LE(2, 2); // ECDSA P-256
  bytes.writeUInt32LE(0x81, 4); // TDX
  QE_VENDOR_ID.copy(bytes, 12);
  bytes.set(qeId, 28);
  return bytes;
}

/** Body type, size and body of a version 5 quote, for a TD without service TDs whose module was not updated. */
function describedBody(format: Exclude<TdxQuoteFormat, 'v4'>, td10: Buffer, tdId: Uint8Array): Buffer {
  const described = (type: number, bytes: Buffer): Buffer => Buffer.concat([u16(type), u32(bytes.length), bytes]);
  if (format === 'v5-type2') return described(2, td10);
  const td15 = Buffer.concat([td10, DEVELOPMENT_MACHINE.teeTcbSvn], 648);
  if (format === 'v5-type3') return described(3, td15);
  const vmIndex = Uint8Array.of(0);
  return described(4, Buffer.concat([td15, vmIndex, tdId], 885));
}

/** TD report body of TDX 1.0, 584 bytes (notes/attestation.md section 6.1). */
function body(td: TdMeasurements, reportData: Uint8Array): Buffer {
  const { teeTcbSvn, mrSeam } = DEVELOPMENT_MACHINE;
  return Buffer.concat([
    teeTcbSvn,
    mrSeam,
    Buffer.alloc(48 + 8), // module signed by Intel: signer zero, attributes zero
    sized(td.tdAttributes, 8, 'tdAttributes'),
    sized(td.xfam, 8, 'xfam'),
    sized(td.mrTd, 48, 'mrTd'),
    sized(td.mrConfigId, 48, 'mrConfigId'),
    sized(td.mrOwner, 48, 'mrOwner'),
    sized(td.mrOwnerConfig, 48, 'mrOwnerConfig'),
    ...td.rtmrs.map((rtmr, i) => sized(rtmr, 48, `rtmrs[${i}]`)),
    sized(reportData, 64, 'reportData'),
  ]);
}

/**
 * The rest of the quote after its signature: the attestation key, then certification data of type 6, which holds the QE
 * report, its signature and the PCK chain (type 5).
 */
function endorsement(attestationKey: SeededKey, authData: Uint8Array, pki: DevelopmentTdxPki): Buffer {
  const report = qeReport(createHash('sha256').update(attestationKey.point).update(authData).digest());
  const chain = Buffer.from(`${pki.pckChainPem}\0`, 'latin1'); // the terminator real quotes carry (trap T4)
  const inner = Buffer.concat([
    report,
    pki.keys.pck.sign(report),
    u16(authData.length),
    authData,
    u16(5),
    u32(chain.length),
    chain,
  ]);
  return Buffer.concat([attestationKey.point, u16(6), u32(inner.length), inner]);
}

/** SGX report of the quoting enclave, 384 bytes. */
function qeReport(keyDigest: Uint8Array): Buffer {
  const { cpuSvn, quotingEnclave } = DEVELOPMENT_MACHINE;
  const bytes = Buffer.alloc(384);
  bytes.set(cpuSvn, 0);
  bytes.set(quotingEnclave.mrEnclave, 64);
  bytes.set(quotingEnclave.mrSigner, 128);
  bytes.writeUInt16LE(quotingEnclave.isvProdId, 256);
  bytes.writeUInt16LE(quotingEnclave.isvSvn, 258);
  bytes.set(keyDigest, 320);
  return bytes;
}

function sized(bytes: Uint8Array, length: number, name: string): Uint8Array {
  if (bytes.length !== length) throw new TypeError(`${name} must be ${length} bytes, not ${bytes.length}`);
  return bytes;
}

const u16 = (value: number): Uint8Array => littleEndian(value, 2);
const u32 = (value: number): Uint8Array => littleEndian(value, 4);
