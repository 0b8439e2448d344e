// Boots one disk in QEMU, with OVMF and a new software TPM. The machine has no network.
import { execFile, spawn } from 'node:child_process';
import { existsSync, readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { promisify } from 'node:util';
import { vi } from 'vitest';
import { tool } from './disk.ts';
import { storeWith, type Variable } from './variables.ts';

/** The inputs that reached the guest. */
export interface Guest {
  readonly commandLine: string;
  readonly initrdFiles: readonly string[];
  readonly addedAcpiTables: readonly string[];
  /** Credentials, files in /.extra and the trace of an added command, as systemd's service saw them; null without systemd. */
  readonly rootFiles: readonly string[] | null;
}

export interface Boot {
  readonly guest: Guest;
  /** Read from the TPM's SHA-384 bank, in hex. */
  readonly pcrs: Readonly<Record<string, string>>;
  readonly log: Uint8Array;
}

export interface Machine {
  readonly variables?: readonly Variable[];
  readonly qemu?: readonly string[];
}

const BOOT_LIMIT_MS = 400_000;

/** @param cwd has `disk.raw`, and gets the machine's other files */
export async function boot(parts: string, cwd: string, { variables = [], qemu = [] }: Machine): Promise<Boot> {
  const ovmf = (name: string): Buffer => readFileSync(join(parts, 'debian-13/usr/share/OVMF', name));
  writeFileSync(join(cwd, 'code.fd'), ovmf('OVMF_CODE_4M.fd'));
  writeFileSync(join(cwd, 'variables.fd'), storeWith(ovmf('OVMF_VARS_4M.fd'), variables));
  writeFileSync(join(cwd, 'console.txt'), '');
  tool('swtpm_setup', '--tpm2', '--tpmstate', cwd, '--pcr-banks', 'sha256,sha384');
  const tpmArgs = ['socket', '--tpm2', '--tpmstate', 'dir=.', '--ctrl', 'type=unixio,path=tpm.sock'];
  const tpm = spawn('swtpm', tpmArgs, { cwd, stdio: 'ignore' });
  const args = `-machine q35 -accel tcg -m 512 -nodefaults -display none -no-reboot
    -drive if=pflash,format=raw,readonly=on,file=code.fd -drive if=pflash,format=raw,file=variables.fd
    -drive if=none,id=disk,format=raw,snapshot=on,file=disk.raw -device nvme,drive=disk,serial=boot
    -chardev socket,id=socket,path=tpm.sock -tpmdev emulator,id=tpm,chardev=socket -device tpm-tis,tpmdev=tpm
    -serial file:console.txt -serial file:report.txt`.split(/\s+/);
  try {
    await vi.waitUntil(() => existsSync(join(cwd, 'tpm.sock')), 30_000);
    await promisify(execFile)('qemu-system-x86_64', [...args, ...qemu], { cwd, timeout: BOOT_LIMIT_MS });
    return readReport(readFileSync(join(cwd, 'report.txt'), 'utf8'));
  } catch (cause) {
    throw new Error(`The boot failed. Its console:\n${readFileSync(join(cwd, 'console.txt'), 'utf8')}`, { cause });
  } finally {
    tpm.kill();
  }
}

function readReport(report: string): Boot {
  const values = (key: string): string[] =>
    report.split(/\r?\n/).flatMap((line) => (line.startsWith(`${key} `) ? [line.slice(key.length + 1)] : []));
  const [commandLine] = values('command-line');
  const [log] = values('log');
  if (commandLine === undefined || !log) throw new Error(`The guest's report is incomplete:\n${report}`);
  return {
    guest: {
      commandLine,
      initrdFiles: values('file'),
      addedAcpiTables: values('acpi-table'),
      rootFiles: values('systemd').length > 0 ? values('root-file') : null,
    },
    pcrs: Object.fromEntries(values('pcr').map((text) => text.toLowerCase().split(' '))),
    log: Buffer.from(log, 'base64'),
  };
}
