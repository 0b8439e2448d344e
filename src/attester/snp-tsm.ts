import { constants, open, rmdir } from 'node:fs/promises';
import { join } from 'node:path';
import { EvidenceSourceError } from '../lib/errors/evidence-source-error.ts';
import type { SnpExtendedReport } from '../native/binding.ts';
import { deviceFailed } from './device-failure.ts';
import { exists, readAttribute, readDeviceFile, systemCode } from './device-file.ts';
import { isSevEntry, makeEntry } from './tsm-entry.ts';
import { isDirectory } from '../lib/files/read-file.ts';

/**
 * File names for the report data and for the parts of the answer, by kernel version, newest first (notes/attestation.md
 * section 1.9).
 */
const INPUTS = ['inblob', 'reportdata', 'report_data'] as const;
const OUTPUTS = ['outblob', 'report'] as const;
const CERTIFICATES = ['certs', 'cert_chain', 'auxblob'] as const;

const MAX_REPORT_BYTES = 4096;
const MAX_CERTIFICATE_BYTES = 256 * 1024;

/**
 * Gets a report through a configfs-tsm entry of this caller alone; null where the kernel has no
 * configfs-tsm. Does not check the report's length or content.
 * @param reportData 64 bytes
 * @throws EvidenceSourceError
 */
export async function readSnpTsmReport(
  base: string,
  entryName: string,
  reportData: Buffer,
): Promise<SnpExtendedReport | null> {
  if (!(await isDirectory(base))) return null;
  const entry = join(base, entryName);
  await makeEntry(entry);
  // Linux refuses to register the driver again while an entry exists.
  return reportOf(entry, reportData).finally(() => rmdir(entry).catch(() => undefined));
}

async function reportOf(entry: string, reportData: Buffer): Promise<SnpExtendedReport> {
  if (!(await isSevEntry(entry))) throw deviceFailed(`no SEV-SNP provider at ${entry}`);
  await writeReportData(await firstOf(entry, INPUTS), reportData);
  const written = await generation(entry);
  const report = await readDeviceFile(await firstOf(entry, OUTPUTS), MAX_REPORT_BYTES);
  const certificates = await firstNotEmpty(entry);
  // The entry belongs to this process alone. If somebody else wrote to it, report and certificates may be from two
  // requests.
  if ((await generation(entry)) !== written)
    throw new EvidenceSourceError('DEVICE_BUSY', `another writer used ${entry} at the same time`);
  return { report: report ?? new Uint8Array(), certificates };
}

async function firstOf(entry: string, names: readonly string[]): Promise<string> {
  for (const name of names) if (await exists(join(entry, name))) return join(entry, name);
  throw deviceFailed(`${entry} has none of ${names.join(', ')}`);
}

/** Writes raw bytes, or hex text if that fails: some kernels expect it. */
async function writeReportData(path: string, reportData: Buffer): Promise<void> {
  try {
    await writeOnce(path, reportData).catch(() => writeOnce(path, Buffer.from(reportData.toString('hex'), 'latin1')));
  } catch (cause) {
    const code = systemCode(cause) === 'EBUSY' ? 'DEVICE_BUSY' : 'DEVICE_FAILED';
    throw new EvidenceSourceError(code, `cannot write ${path}`, { cause });
  }
}

/** configfs takes over the written bytes when the file is closed, so an error of close(2) is a write error. */
async function writeOnce(path: string, bytes: Uint8Array): Promise<void> {
  const file = await open(path, constants.O_WRONLY);
  let taken = 0;
  try {
    ({ bytesWritten: taken } = await file.write(bytes, 0, bytes.length, null));
  } finally {
    await file.close();
  }
  if (taken !== bytes.length) throw deviceFailed(`${path}: ${taken} of ${bytes.length} bytes were taken`);
}

/** The entry's write counter; null in kernels that have none. */
function generation(entry: string): Promise<string | null> {
  return readAttribute(join(entry, 'generation'));
}

async function firstNotEmpty(entry: string): Promise<Uint8Array> {
  for (const name of CERTIFICATES) {
    const bytes = await readDeviceFile(join(entry, name), MAX_CERTIFICATE_BYTES).catch(() => null);
    if (bytes !== null && bytes.length > 0) return bytes;
  }
  return new Uint8Array();
}
