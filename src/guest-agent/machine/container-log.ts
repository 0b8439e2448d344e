import { type Readable, Transform, type TransformCallback } from 'node:stream';
import { messageChain } from '../../lib/errors/base.ts';
import type { LogPiece, LogRenderer } from '../containers.ts';

const HEADER_BYTES = 8;
const CHANNELS = ['stdin', 'stdout', 'stderr', 'systemerr'] as const;

/** Output of the container, or an error of the engine itself. */
type Frame = LogPiece | { readonly channel: 'systemerr'; readonly message: Uint8Array };

/** Bytes. The engine writes at most 16 KiB at a time; anything longer is passed on in parts. */
const MAX_PIECE = 64 * 1024;

/** Milliseconds without output after which a log that is followed ends (notes/guest-agent.md section 9.3). */
const SILENCE_MS = 600_000;

/**
 * Decodes a container's log as the engine sends it: before each piece its channel, three zeros, and its length in four
 * bytes. The log of a container with a terminal has no such headers.
 */
export class ContainerLogDecoder {
  #rest: Buffer = Buffer.alloc(0);
  /** Channel of the piece that is arriving; null between two pieces. */
  #channel: Frame['channel'] | null = null;
  /** Bytes of it still to come. */
  #left = 0;

  /** What is complete with `chunk`. */
  push(chunk: Uint8Array): Frame[] {
    this.#rest = Buffer.concat([this.#rest, chunk]);
    const pieces: Frame[] = [];
    while (this.#rest.length > 0) {
      this.#channel ??= this.#readHeader();
      if (this.#channel === null) break;
      const length = this.#channel === 'console' ? this.#rest.length : Math.min(this.#left, MAX_PIECE);
      if (this.#rest.length < length) break;
      if (length > 0) pieces.push({ channel: this.#channel, message: this.#rest.subarray(0, length) });
      this.#rest = this.#rest.subarray(length);
      this.#left -= length;
      if (this.#channel !== 'console' && this.#left === 0) this.#channel = null;
    }
    return pieces;
  }

  /** null until the header is complete. */
  #readHeader(): Frame['channel'] | null {
    const channel = CHANNELS[this.#rest[0] ?? 0];
    if (channel === undefined || this.#rest.subarray(1, 4).some((byte) => byte !== 0)) return 'console';
    if (this.#rest.length < HEADER_BYTES) return null;
    this.#left = this.#rest.readUInt32BE(4);
    this.#rest = this.#rest.subarray(HEADER_BYTES);
    return channel;
  }
}

const errorLine = (error: string): string => `${JSON.stringify({ error })}\n`;

/** A log on its way to a reader. */
export interface RenderedLog {
  readonly text: Readable;
  /** Ends the text in order, whatever the container still writes. */
  end(): void;
}

/**
 * The log as text. It reads no faster than it is read, and closes `log` when it ends or is destroyed. If the engine breaks
 * off, the last line says why.
 */
export function renderedLog(log: Readable, renderer: LogRenderer, silenceMs = SILENCE_MS): RenderedLog {
  const decoder = new ContainerLogDecoder();
  const renderFrame = (frame: Frame): string =>
    frame.channel === 'systemerr' ? errorLine(Buffer.from(frame.message).toString().trim()) : renderer.render(frame);
  let lastLine = '';
  const text = new Transform({
    transform(chunk: Buffer, _encoding, done: TransformCallback) {
      silence.refresh();
      done(null, decoder.push(chunk).map(renderFrame).join(''));
    },
    flush: (done: TransformCallback) => done(null, renderer.flush() + lastLine),
  });
  const end = (reason = ''): void => {
    log.unpipe(text);
    if (text.writableEnded) return;
    lastLine = reason;
    text.end();
  };
  // With text still waiting it is the reader that does nothing.
  const silence = setTimeout(() => (text.readableLength > 0 ? text.destroy() : end()), silenceMs).unref();
  log.once('error', (error) => end(errorLine(messageChain(error))));
  text.once('close', () => {
    clearTimeout(silence);
    log.destroy();
  });
  log.pipe(text);
  return { text, end: () => end() };
}
