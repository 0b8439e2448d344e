import { mkdtempSync, readFileSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { run } from './programs.ts';

export const buildah = (...args: string[]): Promise<string> => run('buildah', '--storage-driver=vfs', ...args);

/** Makes `localhost/<name>` by one `buildah copy`. */
export async function makeImage(
  name: string,
  base: string,
  copy: readonly string[],
  ...config: string[]
): Promise<void> {
  await buildah('from', '--name', name, base);
  await buildah('copy', '--chown=65532:65532', name, ...copy);
  await buildah('config', ...config, name);
  await buildah('commit', '--rm', name, `localhost/${name}`);
}

/** Gives `localhost/<name>` to the node, and returns its digest. */
export async function loadImage(name: string): Promise<string> {
  const folder = mkdtempSync(join(tmpdir(), 'image-'));
  const [archive, digest] = [join(folder, 'image.tar'), join(folder, 'digest')];
  await buildah('push', '--digestfile', digest, name, `oci-archive:${archive}:localhost/${name}:latest`);
  await run('ctr', '-n', 'k8s.io', 'images', 'import', '--digests', '--base-name', `localhost/${name}`, archive);
  rmSync(archive);
  return readFileSync(digest, 'utf8');
}
