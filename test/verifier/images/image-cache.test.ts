import { existsSync } from 'node:fs';
import type { ServerResponse } from 'node:http';
import { join } from 'node:path';
import { describe, expect, it, onTestFinished } from 'vitest';
import { parseTdxImage } from '../../../src/attestation/launch/tdx-document.ts';
import { ImageCache, type ImageCacheOptions } from '../../../src/verifier/images/image-cache.ts';
import { fakeTiming } from '../../support/fake-timing.ts';
import { archiveOf, hashOf, serveArchive, SMALL_IMAGE, temporaryFolder } from '../../support/images/small-image.ts';
import { vector } from '../../support/vectors.ts';

const HASH = hashOf(SMALL_IMAGE);
const MEASURED = {
  ...parseTdxImage(vector('images/image/measurement.tdx.cbor')),
  unpatchedKernel: expect.any(Uint8Array) as Uint8Array,
  version: '0.6.0',
  isForDevelopment: false,
};
const MEMORY = 2 ** 32;

async function setUp(options: Partial<ImageCacheOptions> = {}) {
  const server = await serveArchive(archiveOf(SMALL_IMAGE));
  const timing = fakeTiming();
  const lines: string[] = [];
  const log = (_fields: object, text: string): void => void lines.push(text);
  const directory = temporaryFolder();
  const cache = new ImageCache({
    directory,
    downloadUrl: `${server.url}/{OS_IMAGE_HASH}.tar.gz?token=secret`,
    timeoutMs: 30_000,
    log: { info: log, warn: log },
    now: timing.now,
    ...options,
  });
  onTestFinished(() => cache.close());
  return { server, timing, lines, directory, cache };
}

it('many questions cause one download', async () => {
  const { server, cache, lines } = await setUp();
  const answers = await Promise.all(Array.from({ length: 20 }, () => cache.tdxImage(HASH, MEMORY)));
  expect(answers).toEqual(Array.from({ length: 20 }, () => MEASURED));
  // Another kernel, from the same files.
  expect((await cache.tdxImage(HASH, 2 ** 30)).kernel).not.toEqual(MEASURED.kernel);
  expect(server.asked).toEqual([`/${HASH}.tar.gz?token=secret`]);
  expect(lines).toEqual(['OS image measured', 'OS image measured']);
});

it('an image that is cleared is fetched again', async () => {
  const { server, cache, directory } = await setUp();
  for (const what of [HASH.toUpperCase(), 'all']) {
    await cache.tdxImage(HASH, MEMORY);
    await cache.clear(what);
    expect(existsSync(join(directory, 'images', HASH))).toBe(false);
  }
  expect(server.asked).toHaveLength(2);
  await expect(cache.clear('../..')).rejects.toMatchObject({ code: 'INVALID_ARGUMENT' });
});

describe('an image that cannot be had', () => {
  it('is asked for again after a while, not for every caller', async () => {
    const { server, cache, timing } = await setUp();
    const { respond } = server;
    server.respond = (_request, response) => void response.writeHead(503).end();
    const refused = expect.objectContaining({
      code: 'BACKEND_UNAVAILABLE',
      message: `the KMS cannot get OS image ${HASH}: the image server answered 503`,
    }) as Error;
    const answers = await Promise.allSettled([1, 2, 3].map(() => cache.tdxImage(HASH, MEMORY)));
    expect(answers).toEqual([1, 2, 3].map(() => ({ status: 'rejected', reason: refused })));
    expect(server.asked).toHaveLength(1);
    server.respond = respond;
    timing.at += 15_000;
    expect(await cache.tdxImage(HASH, MEMORY)).toEqual(MEASURED);
  });

  it('does not keep others waiting: a download ends in time', async () => {
    const { server, cache } = await setUp({ timeoutMs: 1_000 });
    server.respond = (_request, response) => void response.write(archiveOf(SMALL_IMAGE).subarray(0, 1000));
    await expect(cache.tdxImage(HASH, MEMORY)).rejects.toMatchObject({
      code: 'BACKEND_UNAVAILABLE',
      message: expect.stringContaining('not done within 1 seconds') as string,
    });
  });

  it('takes a thread only for its time, and others wait for one', async () => {
    const { server, cache, lines } = await setUp();
    const { respond } = server;
    const waiting: ServerResponse[] = [];
    server.respond = (_request, response) => void waiting.push(response);
    const others = Promise.allSettled(['1', '2', '3', '4'].map((digit) => cache.tdxImage(digit.repeat(64), MEMORY)));
    await expect.poll(() => waiting.length, { timeout: 20_000 }).toBe(4);
    server.respond = respond;
    const answer = cache.tdxImage(HASH, MEMORY);
    expect(server.asked).toHaveLength(4);
    waiting[2]?.writeHead(404).end();
    expect(await answer).toEqual(MEASURED);
    expect(lines).toEqual(['OS image cannot be measured', 'OS image measured']);
    cache.close();
    expect((await others).map(({ status }) => status)).toEqual(Array.from({ length: 4 }, () => 'rejected'));
  });
});
