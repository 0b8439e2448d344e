import { commandLineDigest } from '../attestation/launch/command-line.ts';
import { launchFeatures } from '../attestation/launch/snp-launch.ts';
import { sha384 } from '../attestation/launch/sha384.ts';
import { sha256 } from '../lib/crypto/sha256.ts';
import { cborArray, cborBytes, type CborItem, cborMap, cborText, cborUint } from '../lib/encoding/cbor-write.ts';
import { hex } from '../lib/encoding/hex.ts';

/** Version of `measurement.tdx.cbor`: 3 is that of the release candidates of dstack 0.6, 4 that of its releases. */
export type TdxDocumentVersion = 3 | 4;

/** A simulated OS image for TDX and SEV-SNP. It consists of its measurement documents. */
export interface DevelopmentOsImage {
  /** SHA-256 of its checksum file, 32 bytes. */
  readonly osImageHash: Uint8Array;
  /** VM configuration of a TDX guest that boots it. */
  readonly tdx: Readonly<Record<string, unknown>>;
  /** The same for SEV-SNP, without the `mr_config` that the host adds at launch. */
  readonly snp: Readonly<Record<string, unknown>>;
}

/** A measurement document as a VM configuration has it, base64 texts (notes/attestation.md section 5.4). */
export type PublishedDocument = { readonly checksum_file: string; readonly measurement: string };

const CBOR_TRUE: CborItem = Uint8Array.of(0xf5);
/** The memory layout of OVMF (notes/image-measurement.md sections 2.4 and 4.3). */
const TD_HOB = Buffer.from('80100904000609020b021010', 'hex');
const SNP_SECTIONS = [
  [0x80_0000, 0x9000, 1],
  [0x80_d000, 0x1000, 2],
  [0x80_e000, 0x1000, 3],
  [0x81_0000, 0x1000, 16],
] as const;

/**
 * @param image distinguishes the image from others, 32 bytes
 * @param hasSecureTsc true if its SEV-SNP host launches it with Secure TSC
 */
export function developmentOsImage(
  image: Uint8Array,
  version: TdxDocumentVersion = 4,
  hasSecureTsc = false,
): DevelopmentOsImage {
  const [tdx, snp] = [tdxDocument(image, version), snpDocument(image)];
  const checksums = Buffer.from(
    `${hex(sha256(tdx))}  measurement.tdx.cbor\n${hex(sha256(snp))}  measurement.snp.cbor\n`,
  );
  const osImageHash = sha256(checksums);
  const machine = { os_image_hash: hex(osImageHash), cpu_count: 1, memory_size: 2 ** 31 };
  return {
    osImageHash,
    tdx: { ...machine, tdx_attestation_variant: 'lite', tdx_measurement: published(checksums, tdx) },
    snp: {
      ...machine,
      sev_snp_measurement: JSON.stringify({
        ...published(checksums, snp),
        vcpus: 1,
        vcpu_type: 'EPYC-v4',
        guest_features: launchFeatures(hasSecureTsc),
      }),
    },
  };
}

function tdxDocument(image: Uint8Array, version: TdxDocumentVersion): CborItem {
  const digest = (name: string): CborItem => cborBytes(sha384(fileOf(image, name)));
  const commandLine = commandLineOf(image);
  return record({
    version: cborUint(version),
    image: record({
      ...(version === 3
        ? { cmdline_sha384: cborBytes(commandLineDigest(commandLine)) }
        : { cmdline: cborText(commandLine) }),
      kernel_authenticode: digest('kernel'),
      ...(version === 3 ? {} : { kernel_header_normalized: CBOR_TRUE }),
      initrd_sha384: digest('initrd'),
    }),
    tdvf: record({
      ovmf: cborText('pre202505'),
      mrtd: record({ single_pass: digest('firmware'), two_pass: digest('firmware in two passes') }),
      td_hob: cborBytes(TD_HOB),
    }),
  });
}

function snpDocument(image: Uint8Array): CborItem {
  return record({
    version: cborUint(3),
    cmdline: cborText(commandLineOf(image)),
    ovmf_hash: cborBytes(sha384(fileOf(image, 'SEV firmware'))),
    kernel_hash: cborBytes(sha256(fileOf(image, 'kernel'))),
    initrd_hash: cborBytes(sha256(fileOf(image, 'initrd'))),
    hashes_table_gpa: cborUint(0x81_0c00),
    reset_eip: cborUint(0x80_b004),
    ovmf_sections: cborArray(
      SNP_SECTIONS.map(([gpa, size, type]) =>
        record({ gpa: cborUint(gpa), size: cborUint(size), type: cborUint(type) }),
      ),
    ),
  });
}

function commandLineOf(image: Uint8Array): string {
  return `console=ttyS0 init=/init dstack.rootfs_hash=${hex(sha256(fileOf(image, 'root file system')))}`;
}

function fileOf(image: Uint8Array, name: string): Uint8Array {
  return Buffer.from(`dstack-node development ${name} of image ${hex(image)}`);
}

export function record(fields: Readonly<Record<string, CborItem>>): CborItem {
  return cborMap(Object.entries(fields).map(([key, value]) => [cborText(key), value]));
}

export function published(checksums: Buffer, document: Uint8Array): PublishedDocument {
  return { checksum_file: checksums.toString('base64'), measurement: Buffer.from(document).toString('base64') };
}
