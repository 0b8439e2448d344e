// @ts-check
// Builds a Containerfile of deploy/ into an archive, without a container engine. Needs Debian, and root or a user namespace.
import { createHash } from 'node:crypto';
import {
  chmodSync,
  copyFileSync,
  mkdirSync,
  readdirSync,
  readFileSync,
  renameSync,
  rmSync,
  writeFileSync,
} from 'node:fs';
import { join } from 'node:path';
import { root } from '../native-compile.mjs';
import { writeSbom } from '../sbom.mjs';
import { scratchFolder } from './scratch.mjs';
import { run } from './tools.mjs';

const GCC_RUNTIME = 'GPL-3.0-or-later WITH GCC-exception-3.1';
/** The libraries that Node is linked against, with their licences: the whole of a base made here. */
const LIBRARIES = { libc6: 'LGPL-2.1-or-later', 'libgcc-s1': GCC_RUNTIME, 'libstdc++6': GCC_RUNTIME };

/**
 * @param {string} archive is replaced, and so is the bill of materials beside it
 * @param {object} image
 * @param {string} image.service its folder in deploy/
 * @param {string} image.tag
 * @param {string} image.context
 * @param {import('../sbom.mjs').Bill} image.contents of the context
 * @param {string | undefined} [image.base] an image to use instead of one made here
 * @returns the image's digest
 */
export function buildImage(archive, { service, tag, context, contents, base }) {
  const scratch = scratchFolder();
  // Neither the time, the machine nor the umask of the build is in the image.
  const umask = process.umask(0o022);
  const { name, debian } = base === undefined ? makeBase(scratch) : { name: base, debian: [] };
  const options = ['--isolation', 'chroot', '--timestamp', '0', '--build-arg', `BASE=${name}`, '--tag', tag];
  buildah(scratch, 'build', '--quiet', ...options, '--file', join(root, 'deploy', service, 'Containerfile'), context);
  const built = join(scratch, 'image.tar');
  buildah(scratch, 'push', '--quiet', '--digestfile', join(scratch, 'digest'), tag, `oci-archive:${built}:${tag}`);
  const digest = readFileSync(join(scratch, 'digest'), 'utf8');
  writeFileSync(join(scratch, 'manifest.json'), dockerManifest(built, tag, digest));
  run('tar', ['-rf', built, '-C', scratch, 'manifest.json']);
  process.umask(umask);

  copyFileSync(built, `${archive}.part`);
  renameSync(`${archive}.part`, archive);
  // The list inside the image leaves out the base, since the context can be built on any other.
  writeSbom(`${archive.replace(/\.tar$/, '')}.cdx.json`, { ...contents, debian });
  return digest;
}

/**
 * Without containerd's image store, `docker load` reads only this list of the archive's blobs, and no OCI index.
 * @param {string} archive
 * @param {string} tag
 * @param {string} digest
 */
function dockerManifest(archive, tag, digest) {
  /** @param {{ digest: string }} blob */
  const pathOf = (blob) => `blobs/${blob.digest.replace(':', '/')}`;
  const { config, layers } = JSON.parse(run('tar', ['-xOf', archive, pathOf({ digest })]));
  return JSON.stringify([{ Config: pathOf(config), RepoTags: [`${tag}:latest`], Layers: layers.map(pathOf) }]);
}

/**
 * An image with nothing but the libraries of this Debian release.
 * @param {string} scratch
 * @returns its name and its packages
 */
function makeBase(scratch) {
  const packages = join(scratch, 'packages');
  const files = join(scratch, 'files');
  for (const path of [packages, ...['dev', 'etc', 'proc', 'sys', 'tmp'].map((name) => join(files, name))])
    mkdirSync(path, { recursive: true });
  chmodSync(join(files, 'tmp'), 0o1777);
  run('apt-get', ['download', '-qq', '-o', 'APT::Sandbox::User=root', ...Object.keys(LIBRARIES)], packages);
  const debs = readdirSync(packages)
    .sort()
    .map((name) => join(packages, name));
  for (const deb of debs) run('dpkg-deb', ['--extract', deb, files]);
  rmSync(join(files, 'usr/share/doc'), { recursive: true, force: true });
  const container = buildah(scratch, 'from', 'scratch');
  buildah(scratch, 'copy', '--quiet', container, files, '/');
  buildah(scratch, 'commit', '--quiet', '--rm', '--timestamp', '0', container, 'dstack-kms-base');
  return { name: 'localhost/dstack-kms-base', debian: debs.map(describeDeb) };
}

/**
 * @param {string} deb path of a .deb file
 * @returns {import('../sbom.mjs').DebianPackage}
 */
function describeDeb(deb) {
  const fields = '${Package} ${Version} ${Architecture} ${source:Package}';
  const [name = '', version = '', architecture = '', source = ''] = run('dpkg-deb', [
    '--show',
    '--showformat',
    fields,
    deb,
  ]).split(' ');
  const distro = run('sh', ['-c', '. /etc/os-release && echo "$ID-${VERSION_ID:-$VERSION_CODENAME}"']);
  const sha256 = createHash('sha256').update(readFileSync(deb)).digest('hex');
  return {
    name,
    version,
    architecture,
    source,
    distro,
    sha256,
    license: LIBRARIES[/** @type {keyof typeof LIBRARIES} */ (name)],
  };
}

/**
 * @param {string} scratch gets the images, so that none of this machine's is touched
 * @param {string[]} args
 * @returns what it prints
 */
function buildah(scratch, ...args) {
  const store = ['--storage-driver', 'vfs', '--root', join(scratch, 'images'), '--runroot', join(scratch, 'run')];
  return run('buildah', [...store, '--log-level', 'error', ...args]);
}
