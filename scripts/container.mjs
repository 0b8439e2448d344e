// `npm run container`: writes build/kms and builds deploy/kms/Containerfile with it, without a container engine. Needs
// Debian, root or a user namespace, and the package buildah. With --verifier, read `verifier` for each `kms`. With --lean,
// the KMS has only its server and administration, and its names in build/ have `kms-lean` for `kms`. With --agent, it
// writes build/agent-container, and builds deploy/agent/Containerfile into build/dstack-agent.tar.
//   node scripts/container.mjs [--lean | --verifier | --agent] [--base <image>] [<archive instead of build/dstack-kms.tar>]
import { spawnSync } from 'node:child_process';
import { createHash } from 'node:crypto';
import { chmodSync, mkdirSync, mkdtempSync, readdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join, resolve } from 'node:path';
import { parseArgs } from 'node:util';
import { writeInstalledFolder } from './installed-folder.mjs';
import { root } from './native-compile.mjs';
import { writeSbom } from './sbom.mjs';

const GCC_RUNTIME = 'GPL-3.0-or-later WITH GCC-exception-3.1';
/** The libraries that Node is linked against, with their licences: the whole of a base made here. */
const LIBRARIES = { libc6: 'LGPL-2.1-or-later', 'libgcc-s1': GCC_RUNTIME, 'libstdc++6': GCC_RUNTIME };

const { values, positionals } = parseArgs({
  options: {
    base: { type: 'string' },
    lean: { type: 'boolean' },
    verifier: { type: 'boolean' },
    agent: { type: 'boolean' },
  },
  allowPositionals: true,
});
if ([values.lean, values.verifier, values.agent].filter(Boolean).length > 1) {
  console.error(
    'Give one of --lean, --verifier and --agent: the verifier and the agent have one build each, which is lean',
  );
  process.exit(2);
}
const service = ['verifier', 'agent'].find((name) => values[name]) ?? 'kms';
const build = values.agent ? 'agent-container' : values.lean ? 'kms-lean' : service;
const tag = `dstack-${values.agent ? service : build}`;
const archive = resolve(positionals[0] ?? join(root, `build/${tag}.tar`));
const context = join(root, 'build', build);
const scratch = mkdtempSync(join(tmpdir(), 'container-'));

try {
  rmSync(context, { recursive: true, force: true });
  const contents = await writeInstalledFolder(join(context, 'usr'), build);
  mkdirSync(join(context, 'empty'));
  if (values.verifier) {
    const settings = join(context, 'dstack-verifier.toml');
    // The other defaults are the values of the file in upstream's image.
    writeFileSync(settings, 'address = "0.0.0.0"\nport = 8080\n');
    chmodSync(settings, 0o644);
  }

  const { base, debian } = values.base === undefined ? makeBase() : { base: values.base, debian: [] };
  // Neither the time nor the machine of the build is in the image.
  const built = ['--isolation', 'chroot', '--timestamp', '0', '--build-arg', `BASE=${base}`, '--tag', tag];
  buildah('build', '--quiet', ...built, '--file', join(root, 'deploy', service, 'Containerfile'), context);
  rmSync(archive, { force: true });
  const digest = join(scratch, 'digest');
  buildah('push', '--quiet', '--digestfile', digest, tag, `oci-archive:${archive}:${tag}`);
  addDockerManifest(readFileSync(digest, 'utf8'));
  // The list inside the image leaves out the base, since the context can be built on any other.
  writeSbom(`${archive.replace(/\.tar$/, '')}.cdx.json`, { ...contents, debian });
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

/** An image with nothing but the libraries of this Debian release. @returns its name and its packages */
function makeBase() {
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
  const container = buildah('from', 'scratch');
  buildah('copy', '--quiet', container, files, '/');
  buildah('commit', '--quiet', '--rm', '--timestamp', '0', container, 'dstack-kms-base');
  return { base: 'localhost/dstack-kms-base', debian: debs.map(describeDeb) };
}

/** A .deb file as `writeSbom` takes it. */
function describeDeb(deb) {
  const fields = '${Package} ${Version} ${Architecture} ${source:Package}';
  const [name, version, architecture, source] = run('dpkg-deb', ['--show', '--showformat', fields, deb]).split(' ');
  const distro = run('sh', ['-c', '. /etc/os-release && echo "$ID-${VERSION_ID:-$VERSION_CODENAME}"']);
  const sha256 = createHash('sha256').update(readFileSync(deb)).digest('hex');
  return { name, version, architecture, source, distro, sha256, license: LIBRARIES[name] };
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
