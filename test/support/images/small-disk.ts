import { brotliDecompressSync } from 'node:zlib';
import { vector } from '../vectors.ts';

/** A disk of test/vectors/images/gcp, which boots `ukiOnDisk(stubVersion)`. */
export function smallDisk(name = 'fat12', stubVersion = '257'): Buffer {
  const disk = brotliDecompressSync(vector(`images/gcp/${name}.raw.br`));
  disk.write(stubVersion, disk.indexOf('257 ####'));
  return disk;
}
