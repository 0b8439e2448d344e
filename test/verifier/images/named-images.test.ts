import { hash as digest } from 'node:crypto';
import fs, { existsSync, mkdirSync, readdirSync, symlinkSync, utimesSync, writeFileSync } from 'node:fs';
import { syncBuiltinESMExports } from 'node:module';
import { join } from 'node:path';
import { gzipSync } from 'node:zlib';
import { expect, it, onTestFinished, vi } from 'vitest';
import { SILENT } from '../../../src/lib/log/log.ts';
import {
  ImageCacheFailure,
  MAX_DOWNLOADED_IMAGES,
  NamedImages,
  type NamedImagesOptions,
} from '../../../src/verifier/images/named-images.ts';
import { cleanups } from '../../support/cleanups.ts';
import {
  archiveOf,
  changedAt,
  hashOf,
  published,
  serveArchive,
  SMALL_IMAGE,
  temporaryFolder,
} from '../../support/images/small-image.ts';
import { refusedWith } from '../../support/refused-with.ts';

const MEMORY = 2 ** 32;
const HASH = hashOf(SMALL_IMAGE);
const hashNumbered = (number: number): string => number.toString(16).padStart(64, '0');

async function setUp(more: Partial<NamedImagesOptions> = {}) {
  const server = await serveArchive(archiveOf(SMALL_IMAGE));
  const directory = temporaryFolder();
  const usual = { directory, downloadUrl: `${server.url}/{OS_IMAGE_HASH}`, timeoutMs: 60_000, peerShare: 0.25 };
  const images = new NamedImages({ ...usual, log: SILENT, clock: () => 0, ...more });
  cleanups.push(() => images.close());
  return { server, images, folder: join(directory, 'images') };
}

it('limits the downloads of each sender, and still serves what is measured', async () => {
  // One download at a time, and two in a burst.
  const { server, images } = await setUp({ peerShare: 2 / 256 });
  const first = images.get(HASH, MEMORY, 'one');
  await expect(images.get(hashNumbered(1), MEMORY, 'one')).rejects.toThrow('too many images');
  await first;
  await expect(images.get(hashNumbered(2), MEMORY, 'one')).rejects.toThrow('of another image');
  await expect(images.get(hashNumbered(3), MEMORY, 'one')).rejects.toThrow('too many images');
  expect(await images.get(HASH, MEMORY, 'one')).toEqual(await first);
  await expect(images.get(hashNumbered(4), MEMORY, 'other')).rejects.toThrow('of another image');
  expect(server.asked).toEqual([HASH, hashNumbered(2), hashNumbered(4)].map((hash) => `/${hash}`));
});

it('removes the oldest downloaded image, and none that the operator has put there', async () => {
  const { images, folder } = await setUp();
  for (let number = 0; number <= MAX_DOWNLOADED_IMAGES; number++) {
    mkdirSync(join(folder, hashNumbered(number)), { recursive: true });
    if (number === 0) continue;
    const mark = join(folder, hashNumbered(number), '.downloaded');
    writeFileSync(mark, '');
    utimesSync(mark, number, number);
  }
  await images.get(HASH, MEMORY, 'one');
  expect(readdirSync(folder)).toHaveLength(MAX_DOWNLOADED_IMAGES + 1);
  const kept = [hashNumbered(0), hashNumbered(1), hashNumbered(2), join(HASH, '.downloaded')];
  expect(kept.map((name) => existsSync(join(folder, name)))).toEqual([true, false, true, true]);
});

it('leaves nothing of a download that is ended', async () => {
  const { server, images, folder } = await setUp();
  server.respond = () => images.close();
  await expect(images.get(HASH, MEMORY, 'one')).rejects.toMatchObject({ code: 'COLLATERAL_UNAVAILABLE' });
  expect(readdirSync(folder)).toEqual([]);
});

const { bzImage: _, ...WITHOUT_KERNEL } = SMALL_IMAGE;

it.each([
  ['a page of a proxy', Buffer.from('<html>')],
  ['half an archive', archiveOf(SMALL_IMAGE).subarray(0, archiveOf(SMALL_IMAGE).length >> 1)],
  ['no tar archive', gzipSync('<html>'.repeat(200))],
  ['no image', archiveOf({ 'index.html': '<html>' })],
  ['a missing file', archiveOf(WITHOUT_KERNEL)],
  ['a changed file', archiveOf(changedAt('bzImage', 100))],
  ['another image', archiveOf(changedAt('sha256sum.txt', 0))],
])('counts a download with %s as an image that is unavailable, and keeps nothing', async (_name, archive) => {
  const { server, images, folder } = await setUp();
  server.respond = (_request, response) => void response.end(archive);
  await expect(images.get(HASH, MEMORY, 'one')).rejects.toMatchObject({ code: 'COLLATERAL_UNAVAILABLE' });
  expect(readdirSync(folder)).toEqual([]);
});

it('refuses an image that is the one named and cannot be measured', async () => {
  const { server, images } = await setUp();
  const image = published({ ...SMALL_IMAGE, 'metadata.json': Buffer.from('{}') });
  server.respond = (_request, response) => void response.end(archiveOf(image));
  await expect(images.get(hashOf(image), MEMORY, 'one')).rejects.toMatchObject({ code: 'IMAGE_NOT_VERIFIABLE' });
});

it("names the list of checksums that upstream's cache lacks, and uses the folder once it is there", async () => {
  const { server, images, folder } = await setUp();
  server.respond = (_request, response) => void response.writeHead(404).end();
  const offline = await setUp({ directory: join(folder, '..'), downloadUrl: null });
  const { 'sha256sum.txt': list = '', ...files } = SMALL_IMAGE;
  mkdirSync(join(folder, HASH), { recursive: true });
  for (const [name, bytes] of Object.entries(files)) writeFileSync(join(folder, HASH, name), bytes);
  const missing = `the folder images/${HASH} of the image cache has no sha256sum.txt`;
  await expect(images.get(HASH, MEMORY, 'one')).rejects.toThrow(`answered 404, and ${missing}`);
  await expect(offline.images.get(HASH, MEMORY, 'one')).rejects.toThrow(missing);
  expect(await images.metadataAtHand(HASH)).toBeNull();
  writeFileSync(join(folder, HASH, 'sha256sum.txt'), published(changedAt('bzImage', 5000))['sha256sum.txt'] ?? '');
  expect(await images.metadataAtHand(HASH)).toBeNull();
  writeFileSync(join(folder, HASH, 'sha256sum.txt'), list);
  expect(await images.metadataAtHand(HASH)).toEqual({ version: '0.6.0', isForDevelopment: false });
  expect(await images.get(HASH, 2 * MEMORY, 'one')).toMatchObject({ version: '0.6.0' });
});

it("lets no sender without a share hide an image's metadata from the others", async () => {
  const { images } = await setUp({ peerShare: 2 / 256 });
  for (const number of [1, 2])
    await expect(images.fetchMetadata(hashNumbered(number), 'one')).rejects.toThrow('of another image');
  await expect(images.fetchMetadata(HASH, 'one')).rejects.toThrow('too many images');
  expect(await images.fetchMetadata(HASH, 'other')).toMatchObject({ isForDevelopment: false });
});

it('downloads nothing under a name that is no hash, or after it is closed', async () => {
  const { server, images } = await setUp();
  await expect(async () => images.get('../other', MEMORY, 'one')).rejects.toThrow('not the hash of an image');
  await images.close();
  await expect(images.get(HASH, MEMORY, 'one')).rejects.toEqual(
    refusedWith('COLLATERAL_UNAVAILABLE', 'the service stops'),
  );
  expect(server.asked).toEqual([]);
});

it('asks for the metadata of an image that failed only once in ten minutes', async () => {
  let now = 0;
  const { server, images } = await setUp({ clock: () => now });
  for (now of [0, 599]) await expect(images.fetchMetadata(hashNumbered(1), 'one')).rejects.toThrow('of another image');
  expect(server.asked).toHaveLength(1);
});

it('takes no error of the disk for a missing image', async () => {
  const { images, folder } = await setUp({ downloadUrl: null });
  const [looped, loopedInside, absent, emptied] = [1, 2, 3, 4].map(hashNumbered) as [string, string, string, string];
  for (const hash of [loopedInside, emptied]) mkdirSync(join(folder, hash), { recursive: true });
  // A link to itself gives ELOOP, which stands for EIO here.
  symlinkSync(looped, join(folder, looped));
  symlinkSync('sha256sum.txt', join(folder, loopedInside, 'sha256sum.txt'));
  for (const hash of [looped, loopedInside])
    await expect(images.metadataAtHand(hash)).rejects.toThrow(ImageCacheFailure);
  for (const hash of [absent, emptied]) expect(await images.metadataAtHand(hash)).toBeNull();
});

it('reads the metadata of an image off the main thread, which a disk that hangs would stop', async () => {
  const { images, folder } = await setUp({ downloadUrl: null });
  const metadata = JSON.stringify({ version: '0.6.0', is_dev: true });
  const checksums = `${digest('sha256', metadata)}  metadata.json\n`;
  const named = digest('sha256', checksums);
  mkdirSync(join(folder, named), { recursive: true });
  writeFileSync(join(folder, named, 'sha256sum.txt'), checksums);
  writeFileSync(join(folder, named, 'metadata.json'), metadata);
  const opened = vi.spyOn(fs, 'openSync');
  syncBuiltinESMExports();
  onTestFinished(() => (opened.mockRestore(), syncBuiltinESMExports()));
  expect(await images.metadataAtHand(named)).toMatchObject({ isForDevelopment: true });
  expect(opened.mock.calls.filter(([path]) => String(path).startsWith(folder))).toEqual([]);
});

it.each([
  ['a file of an image', 'sha256sum.txt', 'fails'],
  ['the whole cache', '..', null],
])('a user who may not read %s', async (_what, closed, outcome) => {
  const { images, folder } = await setUp({ downloadUrl: null });
  const own = join(folder, hashNumbered(1));
  mkdirSync(own, { recursive: true });
  writeFileSync(join(own, 'sha256sum.txt'), '');
  // Root may read everything, so the system calls are refused here.
  const denied = Object.assign(new Error('EACCES'), { code: 'EACCES', syscall: 'open' });
  const spies = [vi.spyOn(fs.promises, 'open'), ...(closed === '..' ? [vi.spyOn(fs.promises, 'stat')] : [])];
  for (const spy of spies) spy.mockRejectedValueOnce(denied);
  syncBuiltinESMExports();
  const result = await images
    .metadataAtHand(hashNumbered(1))
    .catch((error) => error instanceof ImageCacheFailure && 'fails');
  for (const spy of spies) spy.mockRestore();
  syncBuiltinESMExports();
  expect(result).toBe(outcome);
});
