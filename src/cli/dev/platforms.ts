import type { TeeVariant } from '../../attestation/tee-variant.ts';
import { sha256 } from '../../lib/crypto/sha256.ts';
import { hex } from '../../lib/encoding/hex.ts';
import { developmentGcpImage } from '../../simulator/gcp/gcp-image.ts';
import type { MachineName } from '../../simulator/machines.ts';
import { developmentPcrs } from '../../simulator/nitro/nitro-platform.ts';
import { developmentAwsImage } from '../../simulator/nitro/nitro-tpm-image.ts';
import { developmentOsImage, type TdxDocumentVersion } from '../../simulator/os-image.ts';
import type { DevelopmentRootKey } from '../../simulator/roots.ts';
import { snpLaunchDigest } from '../../simulator/snp/snp-machine.ts';
import { developmentBoot } from '../../simulator/tdx/tdx-boot-log.ts';

/** The platform of the applications in a development system. Its KMS always runs on TDX. */
export type DevelopmentPlatform = 'tdx' | 'gcp-tdx' | 'nitro' | 'nitro-tpm' | 'sev-snp';

/** Values of an OS image that operators and policies need; hex. */
export interface ImageKind {
  /** VM configuration of a machine that boots it. */
  readonly vmConfig: Readonly<Record<string, unknown>>;
  /** The image hash that verified evidence of such a machine has. */
  readonly osImageHash: string;
  /** The value that takes the place of the compose file's hash when that file is not measured; else null. */
  readonly composeHash: string | null;
  /** Launch measurements to register for it. */
  readonly launches: readonly Readonly<Record<string, string>>[];
}

/** Properties of a platform that the development system needs. */
export interface MachineKind {
  readonly variant: TeeVariant;
  /** Value of `default.core.simulator.machine`. */
  readonly machine: MachineName;
  /** The roots of its evidence, by their names in a `root_ca` table. With `tdx`, it holds a TDX quote and RTMRs. */
  readonly roots: readonly DevelopmentRootKey[];
  /** @param image identifies the image, 32 bytes */
  readonly image: (image: Uint8Array) => ImageKind;
}

/** Report data of the documented examples, hex. */
export const CHALLENGE = '1234deadbeef';

/** An image identified by its hash alone. */
function named(image: Uint8Array, launches: ImageKind['launches']): ImageKind {
  return { vmConfig: { os_image_hash: hex(image) }, osImageHash: hex(image), composeHash: null, launches };
}

function tdxLaunch(image: Uint8Array): Record<string, string> {
  const { mrTd, rtmrs } = developmentBoot(image);
  return { mrtd: hex(mrTd), rtmr0: hex(rtmrs[0]), rtmr1: hex(rtmrs[1]), rtmr2: hex(rtmrs[2]) };
}

/** Settings of the development system for each platform. A new TEE needs more: see CONTRIBUTING.md. */
export const MACHINE_KINDS: Readonly<Record<DevelopmentPlatform, MachineKind>> = {
  tdx: {
    variant: 'dstack-tdx',
    machine: 'tdx',
    roots: ['tdx'],
    image: (image) => named(image, [tdxLaunch(image)]),
  },
  'gcp-tdx': {
    variant: 'dstack-gcp-tdx',
    machine: 'gcp-tdx',
    roots: ['tdx', 'gcp_tpm'],
    // The image's own document verifies its kernel; nothing is registered.
    image: (image) => {
      const { osImageHash, document } = developmentGcpImage(image);
      return { ...named(osImageHash, []), vmConfig: { os_image_hash: hex(osImageHash), gcp_measurement: document } };
    },
  },
  nitro: {
    variant: 'dstack-nitro-enclave',
    machine: 'nitro-enclave',
    roots: ['aws_nitro_enclave'],
    // An enclave measures its image and nothing else, so that hash is the compose hash too (notes/kms.md section 11.2).
    image: (image) => {
      const measured = hex(sha256(...developmentPcrs(image)));
      return { vmConfig: { os_image_hash: hex(image) }, osImageHash: measured, composeHash: measured, launches: [] };
    },
  },
  'nitro-tpm': {
    variant: 'dstack-aws-nitro-tpm',
    machine: 'nitro-tpm',
    roots: ['aws_nitro_tpm'],
    // The image's own document verifies its boot PCRs; nothing is registered.
    image: (image) => {
      const vmConfig = developmentAwsImage(image);
      return { vmConfig, osImageHash: vmConfig.os_image_hash, composeHash: null, launches: [] };
    },
  },
  'sev-snp': {
    variant: 'dstack-amd-sev-snp',
    machine: 'sev-snp',
    roots: ['sev_snp_genoa'],
    image: (image) => named(image, [{ measurement: hex(snpLaunchDigest(image)) }]),
  },
};

export interface ImageChoice {
  /** The platform of the guest agent and the KMS's other clients. */
  readonly platform: DevelopmentPlatform;
  /** Identifies the OS image of the applications' machines, 32 bytes. */
  readonly image: Uint8Array;
  /** TDX and SEV-SNP: an image with measurement documents, in place of one whose measurements are registered. */
  readonly imageDocument?: TdxDocumentVersion | undefined;
}

/** The OS image of the applications in a development system. */
export function imageOf({ platform, image, imageDocument }: ImageChoice): ImageKind {
  if (imageDocument === undefined) return MACHINE_KINDS[platform].image(image);
  if (platform !== 'tdx' && platform !== 'sev-snp') throw new Error('--image-document is for tdx and sev-snp');
  const { osImageHash, tdx, snp } = developmentOsImage(image, imageDocument);
  return { ...named(osImageHash, []), vmConfig: platform === 'tdx' ? tdx : snp };
}
