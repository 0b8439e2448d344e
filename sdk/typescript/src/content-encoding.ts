// Decodes the body of a response as Node's fetch does, which is as lenient as browsers are.
import type { IncomingMessage } from 'node:http';
import { Duplex, pipeline, type Readable } from 'node:stream';
// Not by names: another runtime that lacks one could not load the SDK.
import * as zlib from 'node:zlib';

const MAX_ENCODINGS = 5;
/** RFC 9659 section 3 allows a window of 8 MiB. */
const ZSTD_WINDOW_BITS = 23;
/** The low bits of a zlib header's first byte (RFC 1950 section 2.2). */
const ZLIB_METHOD = 8;

/** With these options, a body that is empty or lacks its trailer is no error. */
const lenient = (): zlib.ZlibOptions => ({ finishFlush: zlib.constants.Z_SYNC_FLUSH });
const gunzip = (): Duplex => zlib.createGunzip(lenient());

const DECODERS = new Map<string, () => Duplex>([
  ['gzip', gunzip],
  ['x-gzip', gunzip],
  ['deflate', () => Duplex.from(inflate)],
  ['br', () => zlib.createBrotliDecompress({ finishFlush: zlib.constants.BROTLI_OPERATION_FLUSH })],
  ['zstd', () => zlib.createZstdDecompress({ params: { [zlib.constants.ZSTD_d_windowLogMax]: ZSTD_WINDOW_BITS } })],
]);

/** A body with an unknown encoding stays as it is. */
export function decoded(incoming: IncomingMessage): Readable {
  const names = incoming.headers['content-encoding']?.toLowerCase().split(',') ?? [];
  if (names.length > MAX_ENCODINGS) throw new Error(`the response has over ${MAX_ENCODINGS} encodings`);
  const decoders = names.flatMap((name) => DECODERS.get(name.trim()) ?? []);
  if (decoders.length < names.length) return incoming;
  // A failure destroys the last stream too, whose reader hears it.
  return decoders.reduceRight<Readable>((encoded, decoder) => pipeline(encoded, decoder(), () => {}), incoming);
}

/** Some servers send `deflate` without the zlib header that belongs to it. */
async function* inflate(source: AsyncIterable<Buffer>): AsyncGenerator<Buffer> {
  const chunks = source[Symbol.asyncIterator]();
  const first = await chunks.next();
  if (first.done) return;
  const hasHeader = (first.value.readUInt8(0) & 0x0f) === ZLIB_METHOD;
  const decoder = hasHeader ? zlib.createInflate(lenient()) : zlib.createInflateRaw(lenient());
  decoder.write(first.value);
  yield* pipeline({ [Symbol.asyncIterator]: () => chunks }, decoder, () => {});
}
