import { mkdir, readdir, rmdir } from 'node:fs/promises';
import { join } from 'node:path';
import type { TeeVariant } from '../attestation/tee-variant.ts';
import { exists, readAttribute } from './device-file.ts';
import { isSevEntry, isTdxEntry } from './tsm-entry.ts';

/** Linux files that identify the platform. */
export interface PlatformPaths {
  readonly nsm: string;
  readonly productName: string;
  readonly sysVendor: string;
  readonly tdxGuest: string;
  readonly sevGuest: string;
  readonly tsmBase: string;
  readonly tsmEntryName: string;
  /** Value of `DCAP_TDX_QUOTE_CONFIGFS_PATH`, or null when it is not set. */
  readonly tsmOverride: string | null;
  readonly tpms: readonly string[];
}

export const PLATFORM_PATHS: PlatformPaths = {
  nsm: '/dev/nsm',
  productName: '/sys/class/dmi/id/product_name',
  sysVendor: '/sys/class/dmi/id/sys_vendor',
  tdxGuest: '/dev/tdx_guest',
  sevGuest: '/dev/sev-guest',
  tsmBase: '/sys/kernel/config/tsm/report',
  tsmEntryName: 'com.intel.dcap',
  tsmOverride: null,
  tpms: ['/dev/tpmrm0', '/dev/tpm0'],
};

/**
 * Detects the kind of evidence this machine can make; null for none (notes/attestation.md section 1.0). May create a
 * configfs entry `probeName` for a moment, because configfs shows its provider only inside an entry. The name must
 * belong to this process alone.
 */
export async function detectPlatform(paths: PlatformPaths, probeName: string): Promise<TeeVariant | null> {
  switch (await machineKind(paths)) {
    case 'nitro-enclave':
      return 'dstack-nitro-enclave';
    case 'gcp':
      return (await hasTdx(paths)) ? 'dstack-gcp-tdx' : null;
    case 'aws-ec2':
      return (await anyOf(paths.tpms, exists)) ? 'dstack-aws-nitro-tpm' : null;
    case 'dstack':
      if (await hasTdx(paths)) return 'dstack-tdx';
      return (await hasSevSnp(paths, probeName)) ? 'dstack-amd-sev-snp' : null;
  }
}

/** Unknown machines count as dstack's own. */
async function machineKind(paths: PlatformPaths): Promise<'nitro-enclave' | 'gcp' | 'aws-ec2' | 'dstack'> {
  // Before DMI, because an enclave can show the strings of the EC2 instance around it.
  if (await exists(paths.nsm)) return 'nitro-enclave';
  const product = await readAttribute(paths.productName);
  if (product === 'dstack' || product === 'qemu') return 'dstack';
  if (product === 'Google Compute Engine') return 'gcp';
  if (product === 'Nitro Enclave') return 'nitro-enclave';
  return (await readAttribute(paths.sysVendor)) === 'Amazon EC2' ? 'aws-ec2' : 'dstack';
}

async function hasTdx(paths: PlatformPaths): Promise<boolean> {
  if (await exists(paths.tdxGuest)) return true;
  if (paths.tsmOverride !== null) return isTdxEntry(paths.tsmOverride);
  return anyOf([join(paths.tsmBase, paths.tsmEntryName), ...(await entriesOf(paths.tsmBase))], isTdxEntry);
}

async function hasSevSnp(paths: PlatformPaths, probeName: string): Promise<boolean> {
  if (await exists(paths.sevGuest)) return true;
  if (await isSevEntry(paths.tsmBase)) return true;
  if (await anyOf(await entriesOf(paths.tsmBase), isSevEntry)) return true;
  return probeSev(join(paths.tsmBase, probeName));
}

async function probeSev(probe: string): Promise<boolean> {
  try {
    await mkdir(probe, { recursive: false });
  } catch {
    return false;
  }
  const found = await isSevEntry(probe);
  // A failed removal leaves an empty entry, which is harmless.
  await rmdir(probe).catch(() => {});
  return found;
}

async function entriesOf(directory: string): Promise<string[]> {
  const entries = await readdir(directory, { withFileTypes: true }).catch(() => []);
  return entries.filter((entry) => entry.isDirectory()).map((entry) => join(directory, entry.name));
}

async function anyOf(paths: readonly string[], holds: (path: string) => Promise<boolean>): Promise<boolean> {
  for (const path of paths) if (await holds(path)) return true;
  return false;
}
