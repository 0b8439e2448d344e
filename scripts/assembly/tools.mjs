// @ts-check
// The programs of this machine that assemble an image.
import { spawnSync } from 'node:child_process';
import { canCompile } from '../native-compile.mjs';

/** Each with its Debian package. */
const PROGRAMS = {
  'apt-get': 'apt',
  buildah: 'buildah',
  'dpkg-deb': 'dpkg',
  patchelf: 'patchelf',
  strip: 'binutils',
  tar: 'tar',
};

/** Names all that are missing at once. */
export function requireTools() {
  const missing = Object.entries(PROGRAMS).filter(
    ([name]) => spawnSync(name, ['--version'], { stdio: 'ignore' }).error,
  );
  if (!canCompile(process.arch)) missing.push(['a C++ compiler', 'g++']);
  if (missing.length === 0) return;
  const names = missing.map(([name]) => name).join(', ');
  const packages = missing.map(([, debian]) => debian).join(' ');
  throw new Error(
    `the image is built on Debian, and this machine lacks ${names}. Run \`apt-get install ${packages}\` as root`,
  );
}

/**
 * @param {string} command its errors go to standard error
 * @param {readonly string[]} args
 * @param {string} [cwd]
 * @returns what it prints
 */
export function run(command, args, cwd) {
  const { status, error, stdout, stderr } = spawnSync(command, args, {
    cwd,
    stdio: ['ignore', 'pipe', 'pipe'],
    encoding: 'utf8',
  });
  // Written by this process, they erase its line of progress first.
  if (stderr) process.stderr.write(stderr);
  if (error || status !== 0) throw new Error(`${command} ${args.join(' ')} failed`, error && { cause: error });
  return stdout.trim();
}
