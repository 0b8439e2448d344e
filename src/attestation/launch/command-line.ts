import { notVerifiable } from './refusals.ts';
import { sha384 } from './sha384.ts';

/** The first event of RTMR2. The firmware appends the name of the initrd before it measures. */
export function commandLineDigest(commandLine: string): Uint8Array {
  return sha384(Buffer.from(`${commandLine} initrd=initrd\0`, 'utf16le'));
}

/** @throws AppraisalError IMAGE_NOT_VERIFIABLE unless the kernel command line pins exactly one root file system */
export function assertRootfsPinned(commandLine: string): void {
  assertRootfsUnambiguous(commandLine);
  if (!/(^|\s)dstack\.rootfs_hash=[0-9a-f]{64}(\s|$)/i.test(commandLine))
    throw notVerifiable('the command line has no dstack.rootfs_hash');
}

/** Of two hashes, a reviewer may read one and the guest mount the other. @throws AppraisalError IMAGE_NOT_VERIFIABLE */
export function assertRootfsUnambiguous(commandLine: string): void {
  if (commandLine.split('dstack.rootfs_hash=').length > 2)
    throw notVerifiable('the command line has dstack.rootfs_hash more than once');
}
