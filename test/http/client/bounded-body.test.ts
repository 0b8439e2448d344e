import { Readable } from 'node:stream';
import { expect, it } from 'vitest';
import { BodyTooLarge, boundedBytes } from '../../../src/http/client/bounded-body.ts';

const BODY = Buffer.alloc(300_000, 'record ');
const arriving = () => Readable.from([BODY.subarray(0, 100), BODY.subarray(100, 70_000), BODY.subarray(70_000)]);

it('takes no more room than a body whose length was announced', async () => {
  const bytes = await boundedBytes(arriving(), 2 ** 20, BODY.length);
  expect([bytes.equals(BODY), bytes.buffer.byteLength < 1.01 * BODY.length]).toEqual([true, true]);
});

it.each([Number.NaN, 0, 1, 400_000, 2 ** 60])('believes only the bytes, and not a length of %d', async (announced) => {
  expect((await boundedBytes(arriving(), 2 ** 20, announced)).equals(BODY)).toBe(true);
  await expect(boundedBytes(arriving(), BODY.length - 1, announced)).rejects.toThrow(BodyTooLarge);
});
