import { assertRootfsUnambiguous, commandLineDigest } from '../command-line.ts';
import { notVerifiable } from '../refusals.ts';
import type { TdxImage } from '../tdx-document.ts';
import { readTdxFirmware } from './firmware.ts';
import { kernelDigest, unpatchedKernelDigest } from './kernel.ts';

/** The files of an OS image that a TDX guest boots. */
export interface TdxBootFiles {
  readonly firmware: Uint8Array;
  readonly kernel: Uint8Array;
  /** Size in bytes, and SHA-384 of the file. */
  readonly initrd: { readonly size: number; readonly sha384: Uint8Array };
  /** As in `metadata.json`. */
  readonly commandLine: string;
  /** `kernel_header_normalized` of `metadata.json`. */
  readonly isKernelNormalized?: boolean;
}

/**
 * Computes the TDX measurements of an OS image from its files (notes/image-measurement.md section 3).
 * @param memorySize of the machine in bytes: QEMU puts the initrd's address into the kernel
 * @throws AppraisalError IMAGE_NOT_VERIFIABLE for files that no TDX guest can boot
 */
export function tdxImageOfFiles(files: TdxBootFiles, memorySize: number): TdxImage {
  const { firmware, kernel, initrd, commandLine, isKernelNormalized = false } = files;
  if (initrd.size === 0) throw notVerifiable('the initrd is empty');
  assertRootfsUnambiguous(commandLine);
  const unpatchedKernel = unpatchedKernelDigest(kernel);
  return {
    ...readTdxFirmware(firmware),
    kernel: isKernelNormalized ? unpatchedKernel : kernelDigest(kernel, { initrdSize: initrd.size, memorySize }),
    isKernelNormalized,
    unpatchedKernel,
    commandLine: commandLineDigest(commandLine),
    initrd: initrd.sha384,
  };
}
