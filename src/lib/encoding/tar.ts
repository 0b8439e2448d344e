import { Parser } from 'tar/parse';
import type { ReadEntry } from 'tar/read-entry';
import { DstackError } from '../errors/base.js';

/** The bytes are not a tar archive, or one with anything but files and directories. */
export class TarError extends DstackError<'TAR_MALFORMED'> {
  constructor(message: string) {
    super('TAR_MALFORMED', message);
  }
}

/** A file begins, or more of its content follows. */
export type TarPiece = TarFile | Uint8Array;

export interface TarFile {
  /** As in the archive: it may be absolute, or have `..` in it. */
  readonly name: string;
  /** Bytes. */
  readonly size: number;
}

const BLOCK = 512;
const MAX_MEMBERS = 4096;

/** Reads a tar archive as it arrives, with the `tar` package. Links and devices are refused. */
export class TarReader {
  readonly #parser = new Parser({ brotli: false, zstd: false });
  readonly #pieces: TarPiece[] = [];
  #bytes = 0;
  #members = 0;
  #ended = false;

  constructor() {
    this.#parser
      .on('entry', (entry: ReadEntry) => this.#begin(entry))
      .on('ignoredEntry', (entry: ReadEntry) => this.#begin(entry))
      .on('meta', () => this.#count())
      .on('eof', () => (this.#ended = true))
      .on('warn', (code: string, reason: string) =>
        refuse(code === 'TAR_BAD_ARCHIVE' ? 'is cut off' : `has an invalid header: ${reason}`),
      );
  }

  /** @throws TarError */
  read(chunk: Uint8Array): readonly TarPiece[] {
    // The library would buffer whatever follows the end, and unpack a second layer of gzip past the caller's limit.
    if (this.#ended) return [];
    if (this.#bytes === 0 && chunk[0] === 0x1f) refuse('is compressed twice');
    this.#bytes += chunk.length;
    this.#parser.write(Buffer.from(chunk.buffer, chunk.byteOffset, chunk.length));
    return this.#pieces.splice(0);
  }

  /** @throws TarError when the archive ends within a member */
  end(): void {
    if (this.#ended) return;
    if (this.#bytes % BLOCK !== 0) refuse('is cut off');
    this.#parser.end();
  }

  #begin(entry: ReadEntry): void {
    this.#count();
    if (entry.type === 'Directory') entry.resume();
    else if (entry.type === 'File' || entry.type === 'OldFile') {
      this.#pieces.push({ name: entry.path, size: entry.size });
      entry.on('data', (content) => this.#pieces.push(content));
    } else refuse('has a member that is neither a file nor a directory');
  }

  #count(): void {
    if (++this.#members > MAX_MEMBERS) refuse(`has more than ${MAX_MEMBERS} members`);
  }
}

function refuse(reason: string): never {
  throw new TarError(`the archive ${reason}`);
}
