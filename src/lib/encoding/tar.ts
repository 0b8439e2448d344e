// The main entries of the package are minified, which auditors could not read.
import { type EntryData, Parser } from 'tar/core/raw';
import { DstackError } from '../errors/base.ts';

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
/** The library reports no extended header, so this bounds a chain of them, together with all other headers and padding. */
const MAX_HEADER_BYTES = 16 * 2 ** 20;

/** Reads a tar archive as it arrives, with the `tar` package. Links and devices are refused. */
export class TarReader {
  readonly #parser = new Parser({
    onwarn(code, reason, { header }) {
      // Only the warning about an archive without members has no header.
      if (header !== undefined) refuse(code === 'TAR_BAD_ARCHIVE' ? 'is cut off' : `has an invalid header: ${reason}`);
    },
  });
  #bytes = 0;
  #contentBytes = 0;
  #members = 0;
  #ended = false;

  /** @throws TarError */
  read(chunk: Uint8Array): readonly TarPiece[] {
    if (this.#ended) return [];
    if (this.#bytes === 0 && chunk[0] === 0x1f) refuse('is compressed twice');
    this.#bytes += chunk.length;
    this.#parser.push(chunk);
    const pieces = this.#parse();
    if (this.#parser.offset - this.#contentBytes > MAX_HEADER_BYTES)
      refuse(`has more than ${MAX_HEADER_BYTES} bytes beside its files`);
    return pieces;
  }

  /** @throws TarError when the archive ends within a member */
  end(): void {
    if (this.#ended) return;
    if (this.#bytes % BLOCK !== 0) refuse('is cut off');
    this.#parser.end();
    this.#parse();
  }

  #parse(): TarPiece[] {
    const pieces: TarPiece[] = [];
    for (let event = this.#next(); event !== undefined; event = this.#next()) {
      if (event.type === 'end') this.#ended = true;
      else if (event.type === 'entry') pieces.push(...this.#begin(event.entry));
      else if (event.type === 'body') {
        this.#contentBytes += event.data.length;
        pieces.push(event.data);
      }
    }
    return pieces;
  }

  /** The library throws for a header after which it cannot go on. */
  #next(): ReturnType<Parser['next']> {
    try {
      return this.#ended ? undefined : this.#parser.next();
    } catch (error) {
      if (!(error instanceof Error && 'tarCode' in error)) throw error;
      return refuse(`has an invalid header: ${error.message}`);
    }
  }

  #begin({ type, path, size, ignore }: EntryData): TarFile[] {
    if (++this.#members > MAX_MEMBERS) refuse(`has more than ${MAX_MEMBERS} members`);
    if (type === 'Directory') return [];
    if (!ignore && (type === 'File' || type === 'OldFile')) return [{ name: path, size }];
    return refuse('has a member that is neither a file nor a directory');
  }
}

function refuse(reason: string): never {
  throw new TarError(`the archive ${reason}`);
}
