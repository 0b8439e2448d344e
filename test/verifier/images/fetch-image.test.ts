import { mkdirSync, readdirSync, rmSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { gzipSync } from 'node:zlib';
import { describe, expect, it } from 'vitest';
import { parseTdxImage } from '../../../src/attestation/launch/tdx-document.ts';
import { measureImage } from '../../../src/verifier/images/fetch-image.ts';
import {
  archiveOf,
  changedAt,
  hashOf,
  type ImageFiles,
  published,
  serveArchive,
  SMALL_IMAGE,
  temporaryFolder,
} from '../../support/images/small-image.ts';
import { tarOf } from '../../support/tar.ts';
import { vector } from '../../support/vectors.ts';

const HASH = hashOf(SMALL_IMAGE);
const MEASURED = {
  ...parseTdxImage(vector('images/image/measurement.tdx.cbor')),
  unpatchedKernel: expect.any(Uint8Array) as Uint8Array,
  version: '0.6.0',
  isForDevelopment: false,
};
const BOOT_FILES = ['bzImage', 'initramfs.cpio.gz', 'metadata.json', 'ovmf.fd', 'sha256sum.txt'];

const below = (folder: string, files = SMALL_IMAGE): ImageFiles =>
  Object.fromEntries(Object.entries(files).map(([name, bytes]) => [`${folder}/${name}`, bytes]));

const job = (url: string | null, folder = join(temporaryFolder(), HASH)) => ({
  osImageHash: HASH,
  memorySize: 2 ** 32,
  folder,
  url,
});

/** Code and text of the refusal, and what is left on the disk. */
async function refusalOf(archive: Uint8Array): Promise<readonly [string, string, number]> {
  const { url } = await serveArchive(archive);
  const directory = temporaryFolder();
  const error = await measureImage(job(url, join(directory, HASH))).then(
    () => new Error('accepted'),
    (reason: Error & { readonly code?: string }) => reason,
  );
  return [String('code' in error ? error.code : error.name), error.message, readdirSync(directory).length];
}

describe('an image is fetched', () => {
  it('once, also through a redirect, and only the files it boots are kept', async () => {
    const server = await serveArchive(archiveOf({ ...SMALL_IMAGE, 'README.md': 'not listed' }));
    const { respond } = server;
    server.respond = (request, response, body) =>
      request.url === '/moved'
        ? respond(request, response, body)
        : response.writeHead(302, { location: '/moved' }).end();
    const wanted = job(`${server.url}/image`);
    expect(await measureImage(wanted)).toEqual(MEASURED);
    expect(readdirSync(wanted.folder).sort()).toEqual(BOOT_FILES);
    expect(await measureImage({ ...wanted, url: null })).toEqual(MEASURED);
    expect(server.asked).toEqual(['/image', '/moved']);
  });

  it('again, if its files on the disk have changed', async () => {
    const server = await serveArchive(archiveOf(SMALL_IMAGE));
    const wanted = job(server.url, temporaryFolder(changedAt('bzImage', 5000)));
    writeFileSync(join(wanted.folder, 'left-over'), '');
    mkdirSync(`${wanted.folder}.new`);
    writeFileSync(join(`${wanted.folder}.new`, 'bzImage'), 'of a killed process');
    expect(await measureImage(wanted)).toEqual(MEASURED);
    expect(readdirSync(wanted.folder).sort()).toEqual(BOOT_FILES);
    expect(server.asked).toHaveLength(1);
  });

  it.each([
    ['in one folder, as a release has them', below('dstack-0.5.12')],
    ['in a folder beside other members', { 'docs/bzImage': 'x', 'metadata.json': 'x', ...below('./dstack-dev-0.6.0') }],
    ['at the top, beside a folder', { ...below('older', changedAt('bzImage', 5000)), ...SMALL_IMAGE }],
  ])('with its files %s', async (_, members) => {
    const wanted = job((await serveArchive(archiveOf(members))).url);
    expect(await measureImage(wanted)).toEqual(MEASURED);
    expect(readdirSync(wanted.folder).sort()).toEqual(BOOT_FILES);
  });

  it('not at all without a URL', async () => {
    await expect(measureImage(job(null))).rejects.toMatchObject({ code: 'IMAGE_NOT_VERIFIABLE' });
    const damaged = job(null, temporaryFolder(changedAt('bzImage', 5000)));
    await expect(measureImage(damaged)).rejects.toMatchObject({ code: 'IMAGE_HASH_MISMATCH' });
    rmSync(join(damaged.folder, 'bzImage'));
    await expect(measureImage(damaged)).rejects.toMatchObject({ code: 'IMAGE_NOT_VERIFIABLE' });
  });
});

describe('an archive is refused, and nothing of it stays,', () => {
  it.each(['ovmf.fd', 'bzImage', 'initramfs.cpio.gz', 'metadata.json'])('if a byte of %s is another', async (file) => {
    expect(await refusalOf(archiveOf(changedAt(file, 100)))).toEqual([
      'IMAGE_HASH_MISMATCH',
      `${file} is not the file that sha256sum.txt lists`,
      0,
    ]);
  });

  it('if it is of another image', async () => {
    const other = published(changedAt('bzImage', 5000));
    expect(await refusalOf(archiveOf(other))).toEqual([
      'IMAGE_HASH_MISMATCH',
      `the files are those of image ${hashOf(other)}, not ${HASH}`,
      0,
    ]);
  });

  const without = (file: string): ImageFiles =>
    Object.fromEntries(Object.entries(SMALL_IMAGE).filter(([name]) => name !== file));
  it.each<[string, Uint8Array, RegExp]>([
    ['it is not compressed', tarOf(SMALL_IMAGE), /not compressed with gzip/],
    ['it is cut off', archiveOf(SMALL_IMAGE).subarray(0, 20_000), /not compressed with gzip, or damaged/],
    ['it is no archive', gzipSync('x'.repeat(600)), /invalid header: .*Unrecognized archive format/],
    ['it is empty', archiveOf({}), /not one of an OS image/],
    ['it has no list of checksums', archiveOf(without('sha256sum.txt')), /not one of an OS image/],
    ['it has no kernel', archiveOf(without('bzImage')), /has no bzImage/],
    ['it has two images', archiveOf({ ...below('one'), ...below('two') }), /more than one image/],
    ['its image is above its top', archiveOf(below('..')), /not one of an OS image/],
    ['it has links', archiveOf({ 'ovmf.fd': '' }, '2'), /neither a file nor a directory/],
  ])('if %s', async (_, archive, text) => {
    expect(await refusalOf(archive)).toEqual(['IMAGE_NOT_VERIFIABLE', expect.stringMatching(text), 0]);
  });

  it('if it has the same file twice', async () => {
    const twice = Buffer.concat([tarOf({ bzImage: 'one' }).subarray(0, 1024), tarOf({ bzImage: 'two' })]);
    expect(await refusalOf(gzipSync(twice))).toEqual(['IMAGE_NOT_VERIFIABLE', 'the archive has bzImage twice', 0]);
  });
});
