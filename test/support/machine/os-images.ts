import { createHash } from 'node:crypto';
import { cborBytes, cborUint } from '../../../src/lib/encoding/cbor-write.ts';
import { record } from '../../../src/simulator/os-image.ts';
import { hashOf, type ImageFiles, published, SMALL_IMAGE } from '../images/small-image.ts';
import { kernelImageOf, type Launch } from './guest/launch.ts';

/** An OS image as its publisher ships it. Its files are too small to boot, but are measured like real ones. */
export interface OsImage extends Pick<Launch, 'release' | 'agent' | 'kernelImage'> {
  readonly platforms: readonly [Launch['platform'], ...Launch['platform'][]];
  readonly hash: string;
  readonly files: ImageFiles;
}

/** Like real releases, these measure differently. The measurement documents have the digests of the new file. */
function initrdOf(version: string): ImageFiles {
  const before = Buffer.from(SMALL_IMAGE['initramfs.cpio.gz'] ?? []);
  const initrd = Buffer.from(before).fill(version);
  const renamed = (name: string, algorithm: string): Buffer => {
    const document = Buffer.from(SMALL_IMAGE[name] ?? []);
    const digest = (bytes: Buffer): Buffer => createHash(algorithm).update(bytes).digest();
    document.set(digest(initrd), document.indexOf(digest(before)));
    return document;
  };
  return {
    'initramfs.cpio.gz': initrd,
    'measurement.tdx.cbor': renamed('measurement.tdx.cbor', 'sha384'),
    'measurement.snp.cbor': renamed('measurement.snp.cbor', 'sha256'),
  };
}

function tdxImage(version: string, release: Launch['release'], agent: Launch['agent'] = 'upstream'): OsImage {
  const metadata = JSON.parse(new TextDecoder().decode(SMALL_IMAGE['metadata.json'])) as object;
  const abilities = release === 'tested' && { sealed_env: true, app_epoch_pin: true };
  const text = JSON.stringify({ ...metadata, version, ...abilities });
  const build = agent === 'ours' ? `${version}-own` : version;
  const files = published({ ...SMALL_IMAGE, ...initrdOf(build), 'metadata.json': Buffer.from(text) });
  return { platforms: ['tdx'], release, agent, kernelImage: kernelImageOf(build), hash: hashOf(files), files };
}

/** Named after the digest of its kernel image, which the firmware measures. */
function gcpImage(version: string, release: Launch['release']): OsImage {
  const kernelImage = kernelImageOf(version);
  const hash = createHash('sha256').update(kernelImage).digest('hex');
  return { platforms: ['gcp-tdx'], release, agent: 'upstream', kernelImage, hash, files: {} };
}

/** Its checksums list a document for each platform, so it has one hash on all (notes/attestation.md section 5.4). */
function unifiedImage(version: string): OsImage {
  const image = tdxImage(version, 'tested');
  const digest = createHash('sha256').update(image.kernelImage).digest();
  const document = record({ version: cborUint(1), uki_auth: cborBytes(digest) });
  const files = published({ ...image.files, 'measurement.gcp.cbor': document });
  return { ...image, platforms: ['tdx', 'gcp-tdx'], hash: hashOf(files), files };
}

export const OS_IMAGES = {
  'dstack-0.5.11': tdxImage('0.5.11', '0.5'),
  'dstack-0.6.9': unifiedImage('0.6.9'),
  // As docs/guides/os-image.md builds one.
  'own-0.5.11': tdxImage('0.5.11', '0.5', 'ours'),
  'own-0.6.9': tdxImage('0.6.9', 'tested', 'ours'),
  // Despite its name, it is built from upstream's commit 7e0260eb, whose boot flow is that of dstack 0.5.
  'dstack-cloud-0.6.0': gcpImage('0.5', '0.5'),
  'dstack-cloud-0.6.9': gcpImage('0.6.9', 'tested'),
} as const satisfies Record<string, OsImage>;

export type OsImageName = keyof typeof OS_IMAGES;

export interface Shape {
  vcpu: number;
  /** MiB: 2048, or 2816 and more. With other sizes QEMU patches the kernel otherwise than the firmware here assumes. */
  memory: number;
}

/** The VM configuration that the host writes, and the one that describes what the firmware measures. */
export function vmConfigs(
  { release, hash, files }: OsImage,
  platform: Launch['platform'],
  { vcpu, memory }: Shape,
  qemu: string,
  hotplugOff = true,
) {
  if (platform === 'gcp-tdx')
    return { written: JSON.stringify({ spec_version: 2, os_image_hash: hash }), measured: null };
  const base64 = (name: string): string => Buffer.from(files[name] ?? []).toString('base64');
  const machine = {
    os_image_hash: hash,
    cpu_count: vcpu,
    memory_size: memory * 2 ** 20,
    qemu_version: qemu,
    pci_hole64_size: 0,
    hugepages: false,
    num_gpus: 0,
    num_nvswitches: 0,
    hotplug_off: hotplugOff,
    host_share_mode: '9p',
    spec_version: 1,
  };
  const document = { checksum_file: base64('sha256sum.txt'), measurement: base64('measurement.tdx.cbor') };
  const measured = JSON.stringify({ ...machine, tdx_attestation_variant: 'lite', tdx_measurement: document });
  return { written: release === '0.5' ? JSON.stringify(machine) : measured, measured };
}
