import { sha384 } from '../../attestation/launch/sha384.ts';
import { cpuidText, levelsOf } from '../../attestation/sev-snp/firmware.ts';
import { SNP_PRODUCTS, type SnpProduct, type SnpTcb } from '../../attestation/sev-snp/product.ts';
import type { SnpTcbRequirement } from '../../attestation/sev-snp/tcb-requirements.ts';
import { seededBytes } from '../seeded-keys.ts';

/** Family, model and stepping of one processor per product line. */
export const PROCESSORS: Readonly<Record<SnpProduct, readonly [number, number, number]>> = {
  Genoa: [0x19, 0x11, 0x01],
  Milan: [0x19, 0x01, 0x01],
  Turin: [0x1a, 0x02, 0x01],
};

/** Firmware levels of the development machine. All differ, so that a test notices when two are swapped. */
export const SNP_LEVELS: Readonly<Record<keyof SnpTcb, number>> = {
  fmc: 1,
  bootLoader: 10,
  tee: 2,
  snp: 23,
  microcode: 84,
};

/** TCB_VERSION, 8 bytes; its layout is the product's (AMD 56860, section "TCB_VERSION"). */
export function tcbVersion(product: SnpProduct): Uint8Array {
  const { fmc, bootLoader, tee, snp, microcode } = SNP_LEVELS;
  return product === 'Turin'
    ? Uint8Array.of(fmc, bootLoader, tee, snp, 0, 0, 0, microcode)
    : Uint8Array.of(bootLoader, tee, 0, 0, 0, 0, snp, microcode);
}

/** The minimum firmware that the development machines just meet. */
export function developmentSnpMinimum(): SnpTcbRequirement[] {
  return SNP_PRODUCTS.map((product) => {
    const [family, model, stepping] = PROCESSORS[product];
    const cpuId = { family, model, stepping };
    return { cpuid: cpuidText(cpuId), ...levelsOf(cpuId, tcbVersion(product)) };
  });
}

/** CHIP_ID of the machine of a seed, 64 bytes; Turin fills 8 of them (AMD 57230, section "VCEK"). */
export function developmentChipId(seed: Uint8Array, product: SnpProduct): Uint8Array {
  const chipId = new Uint8Array(64);
  chipId.set(seededBytes(seed, `snp-chip-id:${product}`, product === 'Turin' ? 8 : 64));
  return chipId;
}

/** Launch digest of a guest booted from an image, 48 bytes. @param imageHash 32 bytes */
export function snpLaunchDigest(imageHash: Uint8Array): Uint8Array {
  return sha384(Buffer.from('dstack-node development launch of image '), imageHash);
}
