import { mkdirSync } from 'node:fs';
import { join } from 'node:path';
import { expect, it } from 'vitest';
import { measureImage, type MeasureOptions } from '../../../src/cli/image/measure.ts';
import { cborBytes, cborUint } from '../../../src/lib/encoding/cbor-write.ts';
import { record } from '../../../src/simulator/os-image.ts';
import { IMAGES_FORMAT } from '../../../src/verifier/images/known-images-file.ts';
import { dstack } from '../../support/bin/run-dstack.ts';
import { imageWith } from '../../support/images/image-variants.ts';
import { smallDisk } from '../../support/images/small-disk.ts';
import { hashOf, type ImageFiles, published, SMALL_IMAGE, temporaryFolder } from '../../support/images/small-image.ts';
import { plainAuthenticode, ukiOnDisk } from '../../support/images/small-uki.ts';
import { refusedWith } from '../../support/refused-with.ts';
import { unhex, vectorJson } from '../../support/vectors.ts';

const LAUNCH = vectorJson<object>('images/gcp/fat12.json');
const LAUNCHES = [LAUNCH, { ...LAUNCH, rtmr1: expect.stringMatching(/^[0-9a-f]{96}$/) }];
const DIGEST = plainAuthenticode(ukiOnDisk());
const DOCUMENT = { 'measurement.gcp.cbor': record({ version: cborUint(1), uki_auth: cborBytes(unhex(DIGEST)) }) };
const FOR_HOSTS = published({ ...imageWith({ is_dev: true }), ...DOCUMENT });
const NEWER_ARCHIVE = {
  ...DOCUMENT,
  'sha256sum.txt': Buffer.from(FOR_HOSTS['sha256sum.txt'] ?? []),
  'disk.raw': smallDisk(),
};

function olderArchive(stubVersion = '257', disk = 'fat12'): ImageFiles {
  const digest = plainAuthenticode(ukiOnDisk(stubVersion));
  return { 'auth_hash.txt': Buffer.from(`${digest}\n`), 'disk.raw': smallDisk(disk, stubVersion) };
}

const measure = (files: ImageFiles, options: Partial<MeasureOptions> = {}) =>
  measureImage(temporaryFolder(files), { configId: true, ...options });

it.each([
  ['auth_hash.txt', olderArchive(), [], DIGEST],
  ['a document', NEWER_ARCHIVE, [], hashOf(FOR_HOSTS)],
  ['auth_hash.txt beside an image for hosts', { ...SMALL_IMAGE, ...olderArchive() }, ['--platform', 'gcp-tdx'], DIGEST],
])('prints the entry to list for a folder with %s', async (_, files, options, hash) => {
  const { status, stdout } = await dstack(['image', 'measure', temporaryFolder(files), ...options, '--json']);
  const result = JSON.parse(stdout.toString()) as Record<string, unknown>;
  expect({ status, ...result }).toMatchObject({
    status: 0,
    os_image_hash: hash,
    is_dev: null,
    notes: [expect.stringContaining('only the vTPM vouches for the firmware')],
  });
  expect(result['known_measurements']).toEqual({ [hash]: LAUNCHES });
  expect(IMAGES_FORMAT.understand(result['known_measurements']).problems).toEqual([]);
});

it('prints the RTMR1 of a retried exit too, and still one row for each register', async () => {
  const { json, text } = await measure(olderArchive());
  const [first, retried] =
    (json as { known_measurements: Record<string, { rtmr1: string }[]> }).known_measurements[DIGEST] ?? [];
  expect(retried?.rtmr1).not.toBe(first?.rtmr1);
  expect(text.filter((line) => line.includes('rtmr1'))).toEqual([expect.stringMatching(`^ +rtmr1 +${first?.rtmr1}$`)]);
  expect(text.join('\n')).toContain(`has RTMR1 ${retried?.rtmr1}`);
});

it('measures the disk of an image for several platforms only on request', async () => {
  const all = { ...FOR_HOSTS, ...olderArchive() };
  const shape = { cpus: '2', memory: '4G' };
  expect(await measure(all, shape)).toEqual(await measure(FOR_HOSTS, shape));
  await expect(measure(all)).rejects.toThrow(refusedWith('USAGE', 'add --platform gcp-tdx'));
  const { json, text } = await measure(all, { platform: 'gcp-tdx' });
  expect(json).toMatchObject({ is_dev: true, known_measurements: { [hashOf(FOR_HOSTS)]: LAUNCHES } });
  expect(text[0]).toMatch(/^WARNING: this is a development image/);
});

it.each([
  [/rtmr2 +0{96}\n\nWARNING: RTMR2 covers no command line/, olderArchive('255')],
  [/only these values reveal an add-on/, olderArchive('258')],
  [/Assumed: the stub of systemd 999 measures as/, olderArchive('999')],
  [/No value covers .*: a file with a long name.txt, loader\/random-seed/, olderArchive('257', 'other-files')],
])('says what the values leave open: %s', async (expected, files) => {
  expect((await measure(files)).text.join('\n')).toMatch(expected);
  expect((await measure(olderArchive())).text.join('\n')).not.toMatch(expected);
});

it.each<[string, string, ImageFiles, Partial<MeasureOptions>]>([
  ['REFUSED', `but the image names ${DIGEST}`, { ...olderArchive(), 'disk.raw': smallDisk('fat12', '256') }, {}],
  ['REFUSED', `but the image names ${DIGEST}`, { ...NEWER_ARCHIVE, ...olderArchive('256') }, {}],
  ['REFUSED', 'is not the file the image lists', { ...NEWER_ARCHIVE, 'measurement.gcp.cbor': Buffer.of(0xa0) }, {}],
  ['REFUSED', 'a.addon.efi', olderArchive('257', 'additions'), {}],
  ['REFUSED', 'disk.raw is cut short', { ...olderArchive(), 'disk.raw': Buffer.alloc(0) }, {}],
  ['REFUSED', 'has neither auth_hash.txt nor', { 'disk.raw': smallDisk() }, {}],
  ['USAGE', 'auth_hash.txt', { ...olderArchive(), 'auth_hash.txt': Buffer.from('abcd') }, {}],
  ['USAGE', '-uki.tar.gz', FOR_HOSTS, { platform: 'gcp-tdx' }],
  ['USAGE', 'lacks the files for tdx', olderArchive(), { platform: 'tdx' }],
  ['USAGE', '--compose is not for', olderArchive(), { compose: 'app-compose.json' }],
])('gives no values, but %s: %s', async (code, cause, files, options) => {
  await expect(measure(files, options)).rejects.toThrow(refusedWith(code, cause));
});

it('reads only a regular file as the disk', async () => {
  const folder = temporaryFolder({ 'auth_hash.txt': Buffer.from(DIGEST) });
  mkdirSync(join(folder, 'disk.raw'));
  await expect(measureImage(folder, { configId: true })).rejects.toThrow(refusedWith('USAGE', 'not a regular file'));
});
