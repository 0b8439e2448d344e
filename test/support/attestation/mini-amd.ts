import { generateKeyPairSync, type KeyObject, sign } from 'node:crypto';
import type { SnpProduct } from '../../../src/attestation/sev-snp/product.ts';
import { ia5String, integer, octetString } from '../der.ts';
import {
  certificate,
  type CertificateOptions,
  extension,
  pem as chainPem,
  type TestCertificate,
  type TestExtension,
} from '../mini-ca.ts';

/** All certificates and reports below are valid at this time (unix seconds). */
export const NOW = 1_800_000_000;
export const LEAF_ENDS = NOW + 7 * 86_400;

const ARC = '1.3.6.1.4.1.3704.1.';

export interface CertifyOptions extends Partial<CertificateOptions> {
  readonly ca?: boolean;
}

export const p384 = (): KeyObject => generateKeyPairSync('ec', { namedCurve: 'P-384' }).privateKey;
export const rsa = (): KeyObject => generateKeyPairSync('rsa', { modulusLength: 2048 }).privateKey;

/** A certificate with serial number 0, like AMD's; self-signed unless an issuer is given. */
export function certify(
  subject: string,
  { key = p384(), ca = false, extensions = [], ...options }: CertifyOptions = {},
): TestCertificate {
  return certificate({
    subject,
    key,
    serial: 0,
    notBefore: NOW - 86_400,
    notAfter: LEAF_ENDS,
    extensions: [...(ca ? [extension.ca()] : []), ...extensions],
    ...options,
  });
}

/** TCB of every machine here. All bytes differ, so that swapped components are detected. */
const LEVELS: Readonly<Record<string, number>> = { fmc: 1, bl: 4, tee: 2, snp: 24, ucode: 219 };

export function tcbBytes(product: SnpProduct): Uint8Array {
  const { fmc = 0, bl = 0, tee = 0, snp = 0, ucode = 0 } = LEVELS;
  return Uint8Array.from(product === 'Turin' ? [fmc, bl, tee, snp, 0, 0, 0, ucode] : [bl, tee, 0, 0, 0, 0, snp, ucode]);
}

export interface AmdExtensions {
  readonly productName?: string;
  readonly levels?: Readonly<Record<string, number>>;
  /** Written bare, as AMD does, unless `wrapped`. */
  readonly hardwareId?: Uint8Array | null;
  readonly wrapped?: boolean;
  readonly cspId?: boolean;
}

export function amdExtensions({
  productName = 'Milan-B0',
  levels = LEVELS,
  hardwareId = null,
  wrapped = false,
  cspId = false,
}: AmdExtensions): TestExtension[] {
  const amd = (suffix: string, value: Uint8Array): TestExtension => ({ oid: ARC + suffix, value });
  const suffixes = { bl: '3.1', tee: '3.2', snp: '3.3', ucode: '3.8', fmc: '3.9' } as const;
  return [
    amd('1', integer(0)),
    amd('2', ia5String(productName)),
    ...Object.entries(suffixes).flatMap(([part, suffix]) =>
      levels[part] === undefined ? [] : [amd(suffix, integer(levels[part]))],
    ),
    ...(hardwareId === null ? [] : [amd('4', wrapped ? octetString(hardwareId) : hardwareId)]),
    ...(cspId ? [amd('5', ia5String('cloud'))] : []),
  ];
}

export const CHIP_ID = Uint8Array.from({ length: 64 }, (_, i) => i + 1);

export interface ReportOptions {
  readonly version?: number;
  readonly cpu?: readonly [family: number, model: number];
  readonly tcb?: Uint8Array;
  readonly signedBy: KeyObject;
  /** Changes the report before it is signed. */
  readonly edit?: (report: Buffer) => void;
}

/** A valid report of 1184 bytes. */
export function snpReport({
  version = 3,
  cpu = [0x19, 0x01],
  tcb = tcbBytes('Milan'),
  signedBy,
  edit,
}: ReportOptions): Uint8Array {
  const report = Buffer.alloc(1184);
  report.writeUInt32LE(version, 0);
  report.writeBigUInt64LE(0x3_0000n, 0x08);
  report.writeUInt32LE(1, 0x34);
  for (const offset of [0x38, 0x180, 0x1e0, 0x1f0]) report.set(tcb, offset);
  report.writeBigUInt64LE(1n, 0x40);
  report.fill(0xab, 0x50, 0x90);
  report.fill(0x5a, 0x90, 0xc0);
  if (version >= 3) report.set(cpu, 0x188);
  report.set(CHIP_ID, 0x1a0);
  edit?.(report);
  return signReport(report, signedBy);
}

export function signReport(report: Buffer, key: KeyObject): Uint8Array {
  const signature = sign('sha384', report.subarray(0, 0x2a0), { key, dsaEncoding: 'ieee-p1363' });
  report.set(signature.subarray(0, 48).toReversed(), 0x2a0);
  report.set(signature.subarray(48).toReversed(), 0x2a0 + 72);
  return Uint8Array.from(report);
}

export const pem = (der: Uint8Array): Uint8Array => Buffer.from(chainPem({ der }));

/** A kernel certificate table with these entries, by GUID (hex). */
export function table(entries: Readonly<Record<string, Uint8Array>>): Uint8Array {
  const list = Object.entries(entries);
  let offset = 24 * (list.length + 1);
  const head = Buffer.alloc(offset);
  for (const [i, [guid, bytes]] of list.entries()) {
    head.set(Buffer.from(guid, 'hex'), 24 * i);
    head.writeUInt32LE(offset, 24 * i + 16);
    head.writeUInt32LE(bytes.length, 24 * i + 20);
    offset += bytes.length;
  }
  return Buffer.concat([head, ...list.map(([, bytes]) => bytes)]);
}
