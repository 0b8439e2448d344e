import { mkdir } from 'node:fs/promises';
import { isAbsolute, join } from 'node:path';
import { EvidenceSourceError } from '../lib/errors/evidence-source-error.ts';
import { deviceFailed } from './device-failure.ts';
import { readAttribute, systemCode } from './device-file.ts';
import { isDirectory } from '../lib/files/read-file.ts';

/** Overrides given by environment variables are shorter than this (notes/attestation.md sections 1.1 and 1.4). */
const MAX_OVERRIDE_BYTES = 240;
/** Attempts to read a new entry's provider, which the kernel sets within microseconds. */
const PROVIDER_TRIES = 5;

export interface TsmPaths {
  /** Mount point of configfs-tsm: `/sys/kernel/config/tsm/report`. */
  readonly base: string;
  /** Entry below the base: `com.intel.dcap`. */
  readonly entryName: string;
  /** Value of `DCAP_TDX_QUOTE_CONFIGFS_PATH`, or null when it is not set. */
  readonly override: string | null;
}

/** True for the provider text of a TDX guest. */
export async function isTdxEntry(entry: string): Promise<boolean> {
  return (await readAttribute(join(entry, 'provider')))?.startsWith('tdx_guest') ?? false;
}

export async function isSevEntry(entry: string): Promise<boolean> {
  const provider = await readAttribute(join(entry, 'provider'));
  return provider === 'sev_guest' || provider === 'sev-guest';
}

/**
 * Checks a directory given by an environment variable: absolute, shorter than 240 bytes, existing. There is no fallback
 * to a default.
 * @throws EvidenceSourceError DEVICE_FAILED for a relative or too long path, DEVICE_ABSENT when it is no directory
 */
export async function checkOverride(path: string, what: string): Promise<void> {
  if (!isAbsolute(path) || Buffer.byteLength(path) >= MAX_OVERRIDE_BYTES) {
    throw deviceFailed(`${what} must be an absolute path of fewer than ${MAX_OVERRIDE_BYTES} bytes`);
  }
  if (!(await isDirectory(path))) throw new EvidenceSourceError('DEVICE_ABSENT', `${what} is not a directory: ${path}`);
}

/**
 * Finds the configfs-tsm entry to quote with, creating the default one if it is missing
 * (notes/attestation.md section 1.1). The result is null where the kernel has no configfs-tsm.
 */
export function createTsmEntryResolver(paths: TsmPaths): () => Promise<string | null> {
  const entry = join(paths.base, paths.entryName);
  let creation: Promise<void> | null = null;
  return async () => {
    if (paths.override !== null) return overridden(paths.override);
    if (await isTdxEntry(entry)) return entry;
    if (!(await isDirectory(paths.base))) return null;
    // A failure is not kept: mkdir gives ENXIO until the driver is loaded.
    creation ??= create(entry).finally(() => (creation = null));
    await creation;
    return entry;
  };
}

async function overridden(override: string): Promise<string> {
  await checkOverride(override, 'the configfs-tsm entry');
  if (await isTdxEntry(override)) return override;
  throw deviceFailed(`no TDX provider at ${override}`);
}

async function create(entry: string): Promise<void> {
  await makeEntry(entry);
  for (let i = 0; i < PROVIDER_TRIES; i++) if (await isTdxEntry(entry)) return;
  throw deviceFailed(`no TDX provider at ${entry}`);
}

/** Another process of this guest may have created it already. */
export async function makeEntry(entry: string): Promise<void> {
  try {
    await mkdir(entry, { recursive: false });
  } catch (cause) {
    if (systemCode(cause) !== 'EEXIST') throw deviceFailed(`cannot create ${entry}`, { cause });
  }
}
