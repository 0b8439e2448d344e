import { readdirSync } from 'node:fs';
import { dirname } from 'node:path';
import { expect, it } from 'vitest';
import { unpack } from '../../../src/verifier/images/unpack.ts';
import { temporaryFolder } from '../../support/images/small-image.ts';
import { tarOf } from '../../support/tar.ts';

async function* piecesOf(archive: Uint8Array): AsyncGenerator<Uint8Array> {
  for (let at = 0; at < archive.length; at += 1000) yield archive.subarray(at, at + 1000);
}

it('writes nothing outside of the folder, and no folders', async () => {
  const folder = temporaryFolder();
  const before = readdirSync(dirname(folder));
  const names = ['../up', '/tmp/absolute', 'in/folder', './../up', '.hidden', 'a\\b', './here', 'there'];
  await unpack(piecesOf(tarOf(Object.fromEntries(names.map((name) => [name, 'content'])))), folder);
  expect(readdirSync(folder)).toEqual(['here', 'there']);
  expect(readdirSync(dirname(folder)).filter((name) => !before.includes(name) && /^(up|absolute)$/.test(name))).toEqual(
    [],
  );
});

it.each(['.', '..'])('refuses a file named %s', async (name) => {
  const folder = temporaryFolder();
  await expect(unpack(piecesOf(tarOf({ [name]: 'content' })), folder)).rejects.toMatchObject({
    code: 'IMAGE_NOT_VERIFIABLE',
  });
  expect(readdirSync(folder)).toEqual([]);
});

it('ends with an archive that is too large', async () => {
  const archive = tarOf({ file: 'x'.repeat(10_000) });
  await expect(unpack(piecesOf(archive), temporaryFolder(), 9_999)).rejects.toMatchObject({
    code: 'IMAGE_NOT_VERIFIABLE',
    message: 'the archive has more than 9999 bytes',
  });
  await unpack(piecesOf(archive), temporaryFolder(), archive.length);
});
