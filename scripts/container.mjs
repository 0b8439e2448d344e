// `npm run container`: writes build/kms and builds deploy/kms/Containerfile with it, without a container engine. Needs
// Debian, root or a user namespace, and the package buildah. With --verifier, read `verifier` for each `kms`.
//   node scripts/container.mjs [--verifier] [--base <image>] [<archive instead of build/dstack-kms.tar>]
import { spawnSync } from 'node:child_process';
import { chmodSync, mkdirSync, mkdtempSync, readdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join, resolve } from 'node:path';
import { parseArgs } from 'node:util';
import { goOnInCurrentNode } from '../bin/current-node.mjs';
import { root } from './native-compile.mjs';
import { THREADS } from './threads.mjs';

// The bundler needs a current one.
await goOnInCurrentNode();
const { writeInstalledFolder } = await import('./installed-folder.mjs');

/** What Node is linked against: the whole of a base made here. */
const LIBRARIES = ['libc6', 'libgcc-s1', 'libstdc++6'];

/** The contents of each image, as `writeInstalledFolder` takes them. */
const CONTENTS = {
  kms: {
    programs: { dstack: {} },
    packages: ['bcryptjs'],
    files: ['openapi', 'web/icon.svg', 'web/kms', 'web/onboard', 'web/parts.js', 'web/style.css'],
  },
  verifier: { programs: { 'dstack-verifier': {} }, files: ['openapi/verifier.json'] },
};

const { values, positionals } = parseArgs({
  options: { base: { type: 'string' }, verifier: { type: 'boolean' } },
  allowPositionals: true,
});
const service = values.verifier ? 'verifier' : 'kms';
const tag = `dstack-${service}`;
const archive = resolve(positionals[0] ?? join(root, `build/${tag}.tar`));
const context = join(root, 'build', service);
const scratch = mkdtempSync(join(tmpdir(), 'container-'));

try {
  rmSync(context, { recursive: true, force: true });
  await writeInstalledFolder(join(context, 'usr'), {
    ...CONTENTS[service],
    threads: THREADS.map((module) => `${module}.ts`),
  });
  mkdirSync(join(context, 'empty'));
  if (values.verifier) {
    const settings = join(context, 'dstack-verifier.toml');
    // The other defaults are the values of the file in upstream's image.
    writeFileSync(settings, 'address = "0.0.0.0"\nport = 8080\n');
    chmodSync(settings, 0o644);
  }

  const base = values.base ?? makeBase();
  // Neither the time nor the machine of the build is in the image.
  const built = ['--isolation', 'chroot', '--timestamp', '0', '--build-arg', `BASE=${base}`, '--tag', tag];
  buildah('build', '--quiet', ...built, '--file', join(root, 'deploy', service, 'Containerfile'), context);
  rmSync(archive, { force: true });
  const digest = join(scratch, 'digest');
  buildah('push', '--quiet', '--digestfile', digest, tag, `oci-archive:${archive}:${tag}`);
  addDockerManifest(readFileSync(digest, 'utf8'));
  console.log(`${archive}\n${readFileSync(digest, 'utf8')}`);
} finally {
  rmSync(scratch, { recursive: true, force: true });
}

/** Without containerd's image store, `docker load` reads only this list of the archive's blobs, and no OCI index. */
function addDockerManifest(digest) {
  const pathOf = (blob) => `blobs/${blob.digest.replace(':', '/')}`;
  const { config, layers } = JSON.parse(run('tar', ['-xOf', archive, pathOf({ digest })]));
  const image = { Config: pathOf(config), RepoTags: [`${tag}:latest`], Layers: layers.map(pathOf) };
  writeFileSync(join(scratch, 'manifest.json'), JSON.stringify([image]));
  run('tar', ['-rf', archive, '-C', scratch, 'manifest.json']);
}

/** An image with nothing but the libraries of this Debian release. */
function makeBase() {
  const packages = join(scratch, 'packages');
  const files = join(scratch, 'files');
  for (const path of [packages, ...['dev', 'etc', 'proc', 'sys', 'tmp'].map((name) => join(files, name))])
    mkdirSync(path, { recursive: true });
  chmodSync(join(files, 'tmp'), 0o1777);
  run('apt-get', ['download', '-qq', '-o', 'APT::Sandbox::User=root', ...LIBRARIES], packages);
  for (const name of readdirSync(packages).sort()) run('dpkg-deb', ['--extract', join(packages, name), files]);
  rmSync(join(files, 'usr/share/doc'), { recursive: true, force: true });
  const container = buildah('from', 'scratch');
  buildah('copy', '--quiet', container, files, '/');
  buildah('commit', '--quiet', '--rm', '--timestamp', '0', container, 'dstack-kms-base');
  return 'localhost/dstack-kms-base';
}

/** Keeps its images in `scratch`, and touches none of this machine's. @returns what it prints */
function buildah(command, ...args) {
  const store = ['--storage-driver', 'vfs', '--root', join(scratch, 'images'), '--runroot', join(scratch, 'run')];
  return run('buildah', [...store, command, ...args]);
}

function run(command, args, cwd = root) {
  const { status, error, stdout } = spawnSync(command, args, { cwd, stdio: ['ignore', 'pipe', 2], encoding: 'utf8' });
  if (error || status !== 0) throw new Error(`${command} ${args.join(' ')} failed`, { cause: error });
  return stdout.trim();
}
