import { join } from 'node:path';
import { decodeText } from '../lib/encoding/text.ts';
import { ConfigError } from '../lib/errors/config-error.ts';
import { FileError, readWholeFile } from '../lib/files/read-file.ts';
import { MAX_SYS_CONFIG_BYTES, parseSysConfig, type SysConfig } from './sys-config.ts';

/** What the host says about the launch of this machine. Evidence needs it to name the OS image, and on SEV-SNP the application. */
export type LaunchConfig = Pick<SysConfig, 'vmConfig' | 'mrConfig'>;

export const NO_LAUNCH_CONFIG: LaunchConfig = { vmConfig: '', mrConfig: '' };

/**
 * Reads it from `.sys-config.json` (notes/attestation.md appendix A.2).
 * @param file by default the one that the host shares, which may be missing: an enclave has none
 * @throws ConfigError CONFIG_INVALID naming the file
 */
export async function readLaunchConfig(
  environment: Readonly<Record<string, string | undefined>>,
  file?: string,
): Promise<LaunchConfig> {
  const path = file ?? join(environment['DSTACK_HOST_SHARED_DIR'] || '/dstack/.host-shared', '.sys-config.json');
  try {
    const { vmConfig, mrConfig } = parseSysConfig(decodeText(await readWholeFile(path, MAX_SYS_CONFIG_BYTES)));
    return { vmConfig, mrConfig };
  } catch (cause) {
    if (file === undefined && cause instanceof FileError && cause.code === 'FILE_ABSENT') return NO_LAUNCH_CONFIG;
    throw new ConfigError('CONFIG_INVALID', `cannot use ${path}`, { cause });
  }
}

/** The same from a VM configuration alone. Hosts put `mr_config` into it. */
export function launchConfigOf(vmConfig: string): LaunchConfig {
  return { vmConfig, mrConfig: parseSysConfig(JSON.stringify({ vm_config: vmConfig })).mrConfig };
}
