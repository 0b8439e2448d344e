import { DstackError } from '../../lib/errors/base.ts';

/**
 * True if a question about an image's files was answered. The image's hash is then that of its checksum file. An image that
 * is named after its kernel has no such files, so a failure to get them is no reason to refuse a machine.
 */
export async function hasFiles(isForDevelopment: Promise<boolean | null>): Promise<boolean> {
  try {
    return (await isForDevelopment) !== null;
  } catch (error) {
    if (error instanceof DstackError) return false;
    throw error;
  }
}
