import { createHash } from 'node:crypto';
import { closeSync, openSync, readSync } from 'node:fs';
import { join } from 'node:path';
import { snpImageOfFiles } from '../../attestation/launch/image-files/snp-image.ts';
import { tdxImageOfFiles } from '../../attestation/launch/image-files/tdx-image.ts';
import { isListed, listedHash } from '../../attestation/launch/published-document.ts';
import { notVerifiable, otherImage } from '../../attestation/launch/refusals.ts';
import { parseSnpImage, SNP_DOCUMENT, type SnpImage } from '../../attestation/launch/snp-document.ts';
import type { ImageSource } from '../../attestation/launch/tdx-launch.ts';
import { FIRMWARE_LAYOUT, type TdxImage } from '../../attestation/launch/tdx-document.ts';
import { sha256 } from '../../lib/crypto/sha256.ts';
import { equalBytes } from '../../lib/encoding/bytes.ts';
import { hex } from '../../lib/encoding/hex.ts';
import { JsonFields } from '../../lib/encoding/json-fields.ts';
import { readWholeFileSync } from '../../lib/files/read-file.ts';
import { damaged, WrongFiles } from './wrong-files.ts';

export const CHECKSUM_FILE = 'sha256sum.txt';
export const METADATA_FILE = 'metadata.json';
export const MAX_TEXT_BYTES = 64 * 1024;
/** Firmware has a few megabytes, a kernel tens of them. */
const MAX_BOOT_FILE_BYTES = 2 ** 28;

/** What `metadata.json` says about the age of an image. */
export interface ImageRelease {
  /** Release of dstack, such as 0.5.5; "" when the image does not say. */
  readonly version: string;
  readonly isKernelNormalized: boolean;
}

export type ImageDescription = Pick<ImageFolder, 'hash' | 'release' | 'isForDevelopment'>;

/**
 * An unpacked OS image. Each file is compared with the list of checksums whose hash is that of the image, so it does not
 * matter where the folder comes from. It reads synchronously, for the reason that `measureImage` gives.
 */
export class ImageFolder implements ImageSource {
  /** Of the image: 32 bytes, lower-case hex. */
  readonly hash: string;
  readonly #path: string;
  readonly #checksums: Uint8Array;
  readonly #read: (path: string, maxBytes: number) => Uint8Array;

  private constructor(path: string, checksums: Uint8Array, metadata?: Uint8Array) {
    this.#read = metadata === undefined ? readWholeFileSync : () => metadata;
    this.#path = path;
    this.#checksums = checksums;
    this.hash = hex(sha256(checksums));
  }

  /** @throws FileError without a list of checksums in it */
  static async open(path: string): Promise<ImageFolder> {
    return new ImageFolder(path, readWholeFileSync(join(path, CHECKSUM_FILE), MAX_TEXT_BYTES));
  }

  /** Describes an image by these two files. It touches no disk, so a service's main thread may call it. */
  static describedBy(checksums: Uint8Array, metadata: Uint8Array): ImageDescription {
    return new ImageFolder('', checksums, metadata);
  }

  /** @throws AppraisalError IMAGE_NOT_VERIFIABLE, IMAGE_HASH_MISMATCH; FileError */
  async tdxImage(osImageHash: string, memorySize: number): Promise<TdxImage> {
    if (osImageHash !== this.hash)
      throw new WrongFiles('IMAGE_HASH_MISMATCH', `the files are those of image ${this.hash}, not ${osImageHash}`);
    const metadata = this.#metadata();
    if ((metadata.optionalString('ovmf_variant') ?? FIRMWARE_LAYOUT) !== FIRMWARE_LAYOUT)
      throw metadata.refusal('ovmf_variant', `is not ${FIRMWARE_LAYOUT}`);
    const initrd = this.#digests(metadata.string('initrd'));
    const files = {
      firmware: this.#file(metadata.string('bios')),
      kernel: this.#file(metadata.string('kernel')),
      initrd,
      commandLine: metadata.string('cmdline'),
      isKernelNormalized: metadata.boolean('kernel_header_normalized', false),
    };
    return tdxImageOfFiles(files, memorySize);
  }

  /**
   * Released images leave their SEV firmware out of the checksums: the listed document covers it. An unlisted file is
   * never read.
   * @throws as `tdxImage`
   */
  async snpImage(): Promise<SnpImage> {
    const metadata = this.#metadata();
    const firmware = metadata.optionalString('bios-sev') ?? metadata.string('bios');
    const kernel = this.#file(metadata.string('kernel'));
    const { sha256: initrd } = this.#digests(metadata.string('initrd'));
    const commandLine = metadata.string('cmdline');
    if (isListed(this.#checksums, firmware) || !isListed(this.#checksums, SNP_DOCUMENT))
      return snpImageOfFiles({ firmware: this.#file(firmware), kernel, initrd, commandLine });
    const image = parseSnpImage(this.#file(SNP_DOCUMENT, MAX_TEXT_BYTES));
    if (
      !equalBytes(image.kernel, sha256(kernel)) ||
      !equalBytes(image.initrd, initrd) ||
      image.commandLine !== commandLine.trim()
    )
      throw otherImage(`${SNP_DOCUMENT} describes another kernel, initrd or command line than the image has`);
    return image;
  }

  async release(): Promise<ImageRelease> {
    const metadata = this.#metadata();
    return {
      version: metadata.optionalString('version') ?? '',
      isKernelNormalized: metadata.boolean('kernel_header_normalized', false),
    };
  }

  /** `is_dev` of `metadata.json`: such an image lets the host log in. */
  async isForDevelopment(): Promise<boolean> {
    return this.#metadata().boolean('is_dev', false);
  }

  /** Names of the files that measurements are computed from. */
  async bootFiles(): Promise<readonly string[]> {
    const metadata = this.#metadata();
    const named = ['bios', 'bios-sev', 'kernel', 'initrd'].flatMap((key) => metadata.optionalString(key) ?? []);
    return [CHECKSUM_FILE, METADATA_FILE, ...named];
  }

  #metadata(): JsonFields {
    const text = Buffer.from(this.#file(METADATA_FILE, MAX_TEXT_BYTES)).toString('utf8');
    return JsonFields.parse(text, METADATA_FILE, null, (detail, options) => notVerifiable(detail, options?.cause));
  }

  #file(name: string, maxBytes = MAX_BOOT_FILE_BYTES): Uint8Array {
    const expected = listedHash(this.#checksums, name);
    const content = unlessMissing(name, () => this.#read(this.#pathOf(name), maxBytes));
    if (hex(sha256(content)) !== expected) throw notListed(name);
    return content;
  }

  /** Of a file that is too large to be held in memory. */
  #digests(name: string): { size: number; sha256: Uint8Array; sha384: Uint8Array } {
    const expected = listedHash(this.#checksums, name);
    const [short, long] = [createHash('sha256'), createHash('sha384')];
    let size = 0;
    const file = unlessMissing(name, () => openSync(this.#pathOf(name), 'r'));
    try {
      const chunk = Buffer.alloc(2 ** 20);
      for (let length = readSync(file, chunk); length > 0; length = readSync(file, chunk)) {
        size += length;
        for (const hash of [short, long]) hash.update(chunk.subarray(0, length));
      }
    } finally {
      closeSync(file);
    }
    const found = { size, sha256: new Uint8Array(short.digest()), sha384: new Uint8Array(long.digest()) };
    if (hex(found.sha256) !== expected) throw notListed(name);
    return found;
  }

  #pathOf(name: string): string {
    if (!isFileName(name)) throw notVerifiable(`${METADATA_FILE} names a file outside of the image`);
    return join(this.#path, name);
  }
}

/** True for a plain name: no folder, and nothing hidden. */
export function isFileName(name: string): boolean {
  return /^\w[\w.+-]{0,127}$/.test(name);
}

/** Words the error of a file that the image lacks. */
function unlessMissing<T>(name: string, open: () => T): T {
  try {
    return open();
  } catch (error) {
    const isAbsent =
      error instanceof Error && 'code' in error && ['ENOENT', 'FILE_ABSENT'].includes(String(error.code));
    throw isAbsent ? damaged(`the image has no ${name}`, error) : error;
  }
}

function notListed(name: string): Error {
  return new WrongFiles('IMAGE_HASH_MISMATCH', `${name} is not the file that ${CHECKSUM_FILE} lists`);
}
