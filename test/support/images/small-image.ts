import { createHash } from 'node:crypto';
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { gzipSync } from 'node:zlib';
import { onTestFinished } from 'vitest';
import { type FakeServer, startFakeServer } from '../http-fake.ts';
import { tarOf } from '../tar.ts';
import { vector } from '../vectors.ts';

export type ImageFiles = Readonly<Record<string, Uint8Array>>;

const sha256 = (bytes: Uint8Array): string => createHash('sha256').update(bytes).digest('hex');

/** The small image of test/vectors. */
export const SMALL_IMAGE: ImageFiles = Object.fromEntries(
  [
    'sha256sum.txt',
    'metadata.json',
    'ovmf.fd',
    'bzImage',
    'initramfs.cpio.gz',
    'measurement.tdx.cbor',
    'measurement.snp.cbor',
  ].map((name) => [name, vector(`images/image/${name}`)]),
);

export const hashOf = (image: ImageFiles): string => sha256(image['sha256sum.txt'] ?? new Uint8Array());

/** The same image with a byte of `file` changed; its list of checksums still has the old file. */
export function changedAt(file: string, at: number): ImageFiles {
  const bytes = Buffer.from(SMALL_IMAGE[file] ?? []);
  bytes[at] = (bytes[at] ?? 0) ^ 1;
  return { ...SMALL_IMAGE, [file]: bytes };
}

/** The image that is made of these files: with a list of their checksums. */
export function published(files: ImageFiles): ImageFiles {
  const { 'sha256sum.txt': _, ...others } = files;
  const list = Object.entries(others).map(([name, bytes]) => `${sha256(bytes)}  ${name}\n`);
  return { ...others, 'sha256sum.txt': Buffer.from(list.join('')) };
}

/** A folder that is deleted after the test. */
export function temporaryFolder(files: ImageFiles = {}): string {
  const folder = mkdtempSync(join(tmpdir(), 'image-'));
  onTestFinished(() => rmSync(folder, { recursive: true, force: true }));
  for (const [name, bytes] of Object.entries(files)) writeFileSync(join(folder, name), bytes);
  return folder;
}

export const archiveOf = (files: Readonly<Record<string, Uint8Array | string>>, type?: string): Buffer =>
  gzipSync(tarOf(files, type));

/** A web server that answers every request with this archive. */
export async function serveArchive(archive: Uint8Array): Promise<FakeServer> {
  const server = await startFakeServer();
  onTestFinished(server.close);
  server.respond = (_request, response) => void response.end(archive);
  return server;
}
