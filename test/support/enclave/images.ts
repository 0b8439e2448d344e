// Builds what the virtual machines boot, as `docker build` and `nitro-cli build-enclave` would.
import { execFileSync } from 'node:child_process';
import { cpSync, mkdirSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { dirname, join } from 'node:path';
import { SITE_TLS } from '../machine/machine.ts';
import { PARTS } from './parts.ts';

const CHECKOUT = join(import.meta.dirname, '../../..');
const DEBIAN = 'registry.example.com/library/debian:13-slim';
export const KERNEL = join(PARTS.boot, 'vmlinuz');

// An emulated kernel cannot measure its clock while the machine is busy, and would hang. The counter is the machine's own.
const MEGAHERTZ = Number(/^cpu MHz\s*: ([\d.]+)/m.exec(readFileSync('/proc/cpuinfo', 'utf8'))?.[1] ?? 2000);
const CLOCK = `tsc_early_khz=${Math.round(MEGAHERTZ * 1000)} tsc=reliable no_timer_check`;
export const KERNEL_OPTIONS = `console=ttyS0 quiet reboot=t panic=-1 ${CLOCK}`;

/** Contents by path. */
export type Files = Readonly<Record<string, string>>;

const run = (program: string, args: readonly string[], cwd?: string): string =>
  execFileSync(program, args, { cwd, encoding: 'utf8', stdio: 'pipe' });

function write(folder: string, files: Files): void {
  for (const [path, text] of Object.entries(files)) {
    mkdirSync(dirname(join(folder, path)), { recursive: true });
    writeFileSync(join(folder, path), text, { mode: 0o600 });
  }
}

/**
 * Builds the Containerfile in `context` on a base of Debian and `files`.
 * @returns a ramdisk with its files, command and environment, in the places where AWS's init looks for them
 */
function containerRamdisk(folder: string, context: string, files: Files, options: readonly string[]): string {
  const [base, contents, store] = [join(folder, 'base'), join(folder, 'contents'), join(tmpdir(), 'containers')];
  const buildah = (...args: string[]): string =>
    run('buildah', ['--storage-driver', 'overlay', '--root', store, '--runroot', join(store, 'run'), ...args]);
  const build = ['build', '--quiet', '--isolation', 'chroot', '--cert-dir', base];
  write(join(base, 'files'), files);
  cpSync(SITE_TLS.ca, join(base, 'ca.crt'));
  write(base, { Containerfile: `FROM ${DEBIAN}\nENV PATH=/usr/sbin:/usr/bin\nCOPY files /\n` });
  buildah(...build, '--tag', 'base', base);
  const output = ['--tag', 'image', '--output', `type=local,dest=${contents}/rootfs`];
  buildah(...build, '--build-arg', 'BASE=localhost/base', ...options, ...output, context);
  const { Cmd, Env } = (
    JSON.parse(buildah('inspect', '--type', 'image', 'image')) as { OCIv1: { config: Record<'Cmd' | 'Env', string[]> } }
  ).OCIv1.config;
  write(contents, { cmd: `${Cmd.join('\n')}\n`, env: `${Env.join('\n')}\n` });
  return pack(contents);
}

/** Stands in for the ramdisk with AWS's init and driver. */
function initRamdisk(folder: string): string {
  const contents = join(folder, 'init');
  run('cp', ['-r', join(PARTS.boot, 'ramdisk'), contents]);
  cpSync(join(import.meta.dirname, 'init'), join(contents, 'init'));
  return pack(contents);
}

/** Replaces a folder with its archive. */
function pack(folder: string): string {
  const busybox = join(PARTS.boot, 'ramdisk/bin/busybox');
  run('bash', ['-c', 'set -o pipefail; find . | "$0" cpio -o -H newc >"$1"', busybox, `${folder}.cpio`], folder);
  rmSync(folder, { recursive: true });
  return `${folder}.cpio`;
}

/**
 * The image of deploy/nitro, with the agent in build/image.
 * @param placeholders the values for what stands between angle brackets in agent.toml
 * @param files of the application's image, which is the base
 * @returns the path of the enclave image file
 */
export function enclaveImage(placeholders: Readonly<Record<string, string>>, files: Files): string {
  const folder = mkdtempSync(join(tmpdir(), 'enclave-'));
  const [context, image] = [join(folder, 'nitro'), join(folder, 'enclave.eif')];
  cpSync(join(CHECKOUT, 'deploy/nitro'), context, { recursive: true });
  const template = readFileSync(join(context, 'agent.toml'), 'utf8');
  write(context, { 'agent.toml': template.replaceAll(/<(.+?)>/g, (all, name: string) => placeholders[name] ?? all) });
  const agent = ['--build-context', `agent=${join(CHECKOUT, 'build/image')}`];
  const ramdisks = [initRamdisk(folder), containerRamdisk(folder, context, files, agent)];
  const inputs = ['--kernel', KERNEL, '--cmdline', KERNEL_OPTIONS, ...ramdisks.flatMap((path) => ['--ramdisk', path])];
  run(join(PARTS.crates, 'bin/eif_build'), [...inputs, '--output', image]);
  return image;
}

/** @returns the path of a ramdisk that runs `dstack <args>`, with the command in build/kms */
export function parentImage(args: readonly string[], files: Files): string {
  const folder = mkdtempSync(join(tmpdir(), 'parent-'));
  const context = join(folder, 'context');
  const command = JSON.stringify(['dstack', ...args]);
  write(context, { Containerfile: `ARG BASE\nFROM \${BASE}\nCOPY --from=dstack / /usr/\nCMD ${command}\n` });
  const dstack = ['--build-context', `dstack=${join(CHECKOUT, 'build/kms/usr')}`];
  const ramdisks = [initRamdisk(folder), containerRamdisk(folder, context, files, dstack)];
  writeFileSync(join(folder, 'ramdisk'), Buffer.concat(ramdisks.map((path) => readFileSync(path))));
  return join(folder, 'ramdisk');
}
