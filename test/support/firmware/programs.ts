// The programs on the disks of the firmware suite, built from the packages of fetch-parts.sh.
import { execFileSync } from 'node:child_process';
import { cpSync, mkdtempSync, readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { type Files, writeTree } from './disk.ts';

/** Their stubs are those of systemd 252, of systemd 257, and of one after that. */
export type Release = 'debian-12' | 'debian-13' | 'debian-14';

export const COMMAND_LINE = 'console=ttyS0 quiet panic=-1 cryptomgr.notests dstack.rootfs_hash=built';
const EFI_BOOT_SERVICE_DRIVER = 11;

const ROOT_FILES: Files = {
  'usr/lib/systemd/system/sysinit.target': '[Unit]\n',
  'usr/lib/systemd/system/default.target': '[Unit]\nWants=report.service\n',
  'usr/lib/systemd/system/report.service':
    '[Unit]\nAfter=kernel-command-line.service\n[Service]\nExecStart=/usr/bin/busybox sh /report\n',
  report: `{
    echo "systemd started"
    for file in $(find /.extra /run/credentials /run/added -type f | sort); do echo "root-file $file"; done
  } >/dev/ttyS1
  poweroff -f`,
};

export class Programs {
  readonly #parts: string;
  readonly #release: Release;
  readonly #scratch: string;
  #uki: Buffer | undefined;

  constructor(parts: string, release: Release, scratch: string) {
    this.#parts = parts;
    this.#release = release;
    this.#scratch = scratch;
  }

  kernel(): Buffer {
    return readFileSync(join(this.#parts, 'kernel'));
  }

  /** The guest that reports, with these files added. */
  initrd(more: Files = {}): Buffer {
    return this.archive({
      init: readFileSync(join(import.meta.dirname, 'init.sh')),
      busybox: readFileSync(join(this.#parts, 'debian-13/usr/bin/busybox')),
      'efivarfs.ko': readFileSync(join(this.#parts, 'efivarfs.ko')),
      ...more,
    });
  }

  archive(files: Files): Buffer {
    const cwd = this.#folder();
    writeTree(cwd, files);
    const names = Object.keys(files);
    execFileSync('touch', ['--date=@0', ...names], { cwd });
    const args = ['--create', '--format=newc', '--reproducible', '--owner=0:0', '--quiet'];
    return execFileSync('cpio', args, { cwd, input: names.join('\n'), maxBuffer: 2 ** 26 });
  }

  /** It has the six sections of dstack's images. */
  uki(): Buffer {
    this.#uki ??= this.ukiWith();
    return this.#uki;
  }

  ukiWith(...options: string[]): Buffer {
    return this.#ukify('linuxx64.efi.stub', [
      `--linux=${join(this.#parts, 'kernel')}`,
      `--initrd=${this.file(this.initrd())}`,
      `--cmdline=${COMMAND_LINE}`,
      '--os-release=ID=test',
      '--uname=test',
      ...options,
    ]);
  }

  /** systemd 252 has no add-ons, so all are made with Debian 13. */
  addon(...options: string[]): Buffer {
    return this.#ukify('addonx64.efi.stub', options, 'debian-13');
  }

  /** systemd-boot. */
  loader(): Buffer {
    return readFileSync(this.#efiFile('systemd-bootx64.efi', this.#release));
  }

  /** It returns to the firmware at once. */
  application(): Buffer {
    return readFileSync(this.#efiFile('addonx64.efi.stub', 'debian-13'));
  }

  driver(): Buffer {
    const program = this.application();
    const subsystem = program.readUInt32LE(0x3c) + 92;
    program.writeUInt16LE(EFI_BOOT_SERVICE_DRIVER, subsystem);
    return program;
  }

  /** A root file system whose systemd reports what reached it. */
  rootFolder(): string {
    const folder = this.#folder();
    cpSync(join(this.#parts, 'root'), folder, { recursive: true, verbatimSymlinks: true });
    writeTree(folder, ROOT_FILES);
    return folder;
  }

  /** @returns the path of a new file with this content */
  file(content: Uint8Array | string): string {
    const path = join(this.#folder(), 'file');
    writeFileSync(path, content);
    return path;
  }

  #ukify(stub: string, options: readonly string[], release = this.#release): Buffer {
    const usr = join(this.#parts, 'debian-13/usr');
    const output = join(this.#folder(), 'output.efi');
    const args = ['build', '--efi-arch=x64', `--stub=${this.#efiFile(stub, release)}`, `--output=${output}`];
    const env = { ...process.env, PYTHONPATH: join(usr, 'lib/python3/dist-packages') };
    execFileSync('python3', [join(usr, 'bin/ukify'), ...args, ...options], { env, stdio: 'pipe' });
    return readFileSync(output);
  }

  #efiFile(name: string, release: Release): string {
    return join(this.#parts, release, 'usr/lib/systemd/boot/efi', name);
  }

  #folder(): string {
    return mkdtempSync(join(this.#scratch, 'part-'));
  }
}
