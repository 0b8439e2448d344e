import { finished, type Readable } from 'node:stream';
import { ByteWriter } from '../../lib/encoding/byte-writer.ts';

/** The body of a response exceeds the limit. */
export class BodyTooLarge extends Error {}

/**
 * The whole body, at most `maxBytes`.
 * @param announced its length, if known. Each larger buffer brings a full garbage collection nearer
 * @throws BodyTooLarge, and whatever reading the stream throws
 */
export function boundedBytes(body: Readable, maxBytes: number, announced = 0): Promise<Buffer> {
  return new Promise((resolve, reject) => {
    const whole = new ByteWriter(announced > 0 && announced <= maxBytes ? announced : undefined);
    let length = 0;
    finished(body, { writable: false }, (error) => (error ? reject(error) : resolve(whole.view())));
    body.on('data', (chunk: Buffer) => {
      length += chunk.length;
      if (length <= maxBytes) return void whole.raw(chunk);
      reject(new BodyTooLarge(`answer is larger than ${maxBytes} bytes`));
      body.destroy();
    });
  });
}

/** The same as UTF-8 text. */
export async function boundedText(body: Readable, maxBytes: number): Promise<string> {
  return (await boundedBytes(body, maxBytes)).toString('utf8');
}
